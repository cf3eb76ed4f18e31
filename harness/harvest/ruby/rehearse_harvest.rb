# Saves a sample whenever a test of Minitest or RSpec reaches a job. `docs/reference/samples.md` has the format.
#
# This file is loaded before Bundler. A gem that it required then could have another version than the
# application wants, so all hooks wait for the first test.
module RehearseHarvest
  # The harness puts another ID here for each message.
  ID = "${message.uuid}"
  # A loop over recipients must leave some of a job's samples to other tests.
  MAX_WITH_EQUAL_ROWS = 2
  # More would be copied into every rehearsal.
  MAX_FILE_BYTES = 16 << 20

  # A call of a job or a request, with the lines that its job has run.
  Found = Struct.new(:sample, :lines, :fallback)

  class << self
    # The test that is running.
    attr_reader :current

    # What `test_run.rs` knows about the deployment.
    def settings
      @settings ||= JSON.parse(ENV.fetch("REHEARSE_HARVEST"))
    end

    # Runs a test, whose block returns its result. `has_passed` tells from that whether to keep its samples.
    def around(name, has_passed)
      %w[digest json set].each { |library| require library }
      reporting("observe the application") { install }
      test = @current = Test.new(name)
      result = yield
      @current = nil
      reporting("save the samples of #{name}") { save(test) } if has_passed.call(result)
      result
    ensure
      @current = nil
    end

    # Turns an error into a line of the harvest's output, because it must not fail the test.
    def reporting(action)
      yield
    rescue StandardError => error
      line = "cannot #{action}: #{error.class}: #{error.message}".lines.first.chomp[0, 300]
      File.open(File.join(settings["directory"], "problems"), "a") { |file| file.puts(line) }
      nil
    end

    # Notes that the test has reached a job, and runs the block. `encode` returns the job's message, if it has one.
    def on_job(name, encode, is_enqueued:, &block)
      lines = current && reporting("save a sample of `#{name}`") { current.add_job(name, encode, is_enqueued) }
      return block.call unless lines

      project = "#{settings["project"]}/"
      trace = TracePoint.new(:line) { |point| lines << "#{point.path}:#{point.lineno}" if point.path.start_with?(project) }
      trace.enable(&block)
    end

    def bytes(content)
      text = content.dup.force_encoding(Encoding::UTF_8)
      text.valid_encoding? ? text : { base64: [content].pack("m0") }
    end

    private

    def install
      @hook&.disable
      ActiveJob::Base.prepend(Jobs::ActiveJobHooks) if defined?(ActiveJob::Base)
      if defined?(Sidekiq::Client)
        Sidekiq::Client.prepend(Jobs::SidekiqClientHooks)
        Sidekiq::Worker::ClassMethods.prepend(Jobs::SidekiqClassHooks)
      end
      Rails.application.singleton_class.prepend(Requests::Hooks) if defined?(Rails.application) && Rails.application
      Files.install
    end

    def save(test)
      # For each job and source: the number of its samples so far, and all that they have reached.
      @counts ||= Hash.new(0)
      @reached ||= Hash.new { |all, key| all[key] = Set.new }
      test.found.each do |key, calls|
        calls.each_with_index do |found, number|
          reach = found.lines + describe(found.sample)
          next if @counts[key] >= settings["limit"] && reach <= @reached[key]

          sample = { version: 1, job: key.first, origin: test.name, **found.sample }
          path = File.join(settings["directory"], Digest::SHA256.hexdigest([test.name, key, number].inspect))
          File.write(path, JSON.generate(sample: sample, reach: reach.sort, fallback: found.fallback&.call))
          File.rename(path, "#{path}.json")
          @counts[key] += 1
          @reached[key].merge(reach)
        end
      end
    end

    # Returns what tells samples apart if their job is only enqueued, and runs no code.
    def describe(sample)
      tables = sample[:tables].reject { |_, table| table.empty? }.keys.map { |name| "table #{name}" }
      tables << "enqueued by the application" if sample[:enqueued_by] == "application"
      request = sample[:request]
      tables + (request ? [request[:method] + request[:path].gsub(%r{/[^/]*\d[^/]*|\?.*}, "")] : [])
    end
  end

  class Test
    attr_reader :name, :found, :files
    # The sample of the latest request, with its fallback. It is saved only if a job follows.
    attr_accessor :request

    def initialize(name)
      @name = name
      @found = Hash.new { |all, key| all[key] = [] }
      @attempts = Hash.new(0)
      @files = Set.new
    end

    def state
      { time: Time.now.to_i, tables: Rows.read, files: Files.read(files) }
    end

    # Returns the set for the lines that the job runs.
    def add_job(name, encode, is_enqueued)
      lines = Set.new
      if is_enqueued && request && wants?([name, :request])
        add([name, :request], Found.new(request.first, lines, request.last))
        self.request = nil
      end
      message = wants?([name, :message]) && encode.call
      producer = is_enqueued && !called_by_test? ? "application" : "test"
      add([name, :message], Found.new({ message: message, enqueued_by: producer, **state }, lines)) if message
      lines
    end

    private

    # Returns whether the nearest caller in the project is a test.
    def called_by_test?
      project = "#{RehearseHarvest.settings["project"]}/"
      paths = caller_locations.filter_map(&:absolute_path)
      own = paths.find { |path| path.start_with?(project) && !path.include?("/gems/") && !path.start_with?(__dir__) }
      own&.start_with?("#{project}test/", "#{project}spec/")
    end

    # A loop must not read all rows in each of its rounds.
    def wants?(key)
      limit = RehearseHarvest.settings["limit"]
      found[key].size < limit && @attempts[key] < 3 * limit
    end

    def add(key, call)
      @attempts[key] += 1
      same_rows = found[key].select { |earlier| earlier.sample[:tables] == call.sample[:tables] }
      twin = same_rows.find { |earlier| earlier.sample[:message] == call.sample[:message] }
      # A job that was enqueued before is running now.
      return twin.lines = call.lines if twin

      found[key] << call if same_rows.size < MAX_WITH_EQUAL_ROWS
    end
  end

  module MinitestHooks
    def run
      RehearseHarvest.around("#{self.class.name}##{name}", :passed?.to_proc) { super }
    end
  end

  module RSpecHooks
    def run(*)
      RehearseHarvest.around(id, ->(_) { execution_result.status == :passed }) { super }
    end
  end

  %w[files jobs requests rows].each { |part| require_relative "rehearse_harvest/#{part}" }

  name_of = Module.instance_method(:name)
  runners = { "Minitest::Test" => MinitestHooks, "RSpec::Core::Example" => RSpecHooks }
  @hook = TracePoint.trace(:class) do |point|
    hooks = runners[name_of.bind(point.self).call]
    point.self.prepend(hooks) if hooks
  end
end
