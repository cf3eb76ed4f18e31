# Makes a Ruby scout leave candidates. `snapshot.c` loads this file, and takes over the `fork` below.
#
# Ruby's own `fork` stops its timer and creates it again, which works differently in each version.

# The children of this process are not scouts.
ENV["RUBYOPT"] = ENV["RUBYOPT"].split(" ", 2)[1]

# In seconds of CPU time, like CANDIDATE_INTERVAL in `snapshot.c`.
interval = 0.06
next_offer = 0

# Returns whether this process is now a copy.
offer = lambda do
  used = Process.clock_gettime(Process::CLOCK_PROCESS_CPUTIME_ID)
  return false if used < next_offer || Thread.list.size > 1

  next_offer = used + interval
  ENV["REHEARSE_CANDIDATE"] = "1"
  is_copy = Process.fork.nil?
  ENV.delete("REHEARSE_CANDIDATE")
  is_copy
end

scout = Process.pid
# The first offer only shows which files belong to Ruby itself.
offer.call
# A class definition ends in nearly every file that is loaded.
TracePoint.trace(:end) { |trace| trace.disable if Process.pid != scout || offer.call }
