module RehearseHarvest
  # Finds the files that a test has created. Any file that existed before is the developer's own, and is never read.
  module Files
    class << self
      def install
        File.prepend(OpenHooks)
        IO.singleton_class.prepend(WriteHooks)
      end

      # Runs the block, and notes `path` if that has created it.
      def creating(path)
        test = RehearseHarvest.current
        is_new = test && (path.is_a?(String) || path.respond_to?(:to_path) && !path.is_a?(IO) && !path.respond_to?(:write_nonblock)) && !File.exist?(path)
        yield.tap { test.files << File.expand_path(path) if is_new }
      end

      def read(paths)
        room = MAX_FILE_BYTES
        paths.to_a.each_with_object({}) do |path, files|
          address = address_of(path)
          next unless address && File.file?(path) && File.size(path) <= room && !path.match?(%r{/tmp/cache/|\.log\z})

          room -= File.size(path)
          files[address] = RehearseHarvest.bytes(File.binread(path))
        end
      end

      private

      def address_of(path)
        roots = { "." => RehearseHarvest.settings["project"], "~" => Dir.home, "/tmp" => "/tmp" }
        name, root = roots.find { |_, root| path.start_with?("#{root}/") }
        name && name + path.delete_prefix(root)
      end
    end

    module OpenHooks
      ruby2_keywords def initialize(path, *rest)
        Files.creating(path) { super(path, *rest) }
      end
    end

    # These open their file without `File.new`.
    module WriteHooks
      ruby2_keywords def write(path, *rest)
        Files.creating(path) { super(path, *rest) }
      end

      ruby2_keywords def binwrite(path, *rest)
        Files.creating(path) { super(path, *rest) }
      end

      def copy_stream(source, path, *rest)
        Files.creating(path) { super(source, path, *rest) }
      end
    end
  end
end
