require "securerandom"

name = SecureRandom.hex
File.write("starts.log", "#{name}\n", mode: "a")
nil while Process.clock_gettime(Process::CLOCK_PROCESS_CPUTIME_ID) < 0.5

require "redis"

store = Redis.new(port: 11095)
store.rpoplpush("taken:#{name}", "jobs")
loop do
  job = store.brpoplpush("jobs", "taken:#{name}")
  thread = Thread.new { store.sadd("done", [job]) }
  nil while thread.alive?
  store.lrem("taken:#{name}", 1, job)
end
