# Reports which files a Ruby process loads, and which of their methods it runs. `file_log.rs` in the
# `containment` crate describes the reports.

# An installed file changes only with its gem, which is a reason to run everything again.
installed = %r{/(gems|lib/ruby|vendor_ruby)/}
traces = []

traces << TracePoint.trace(:script_compiled) do |compiled|
  code = compiled.instruction_sequence
  next if compiled.eval_script || code.absolute_path.nil? || installed.match?(code.absolute_path)

  paths = [File.expand_path(code.path), code.absolute_path].uniq
  report = ->(word) { paths.each { |path| File.exist?("#{path}/.rehearse/#{word}") } }
  reported = {}
  # With a target, the methods of all other files run at full speed.
  traces << TracePoint.new(:call) { |call| reported[call.lineno] ||= report.call(call.lineno) }
  begin
    traces.last.enable(target: code)
  rescue ArgumentError
    # The file defines no method.
  end
  report.call("loaded")
end
