module RehearseHarvest
  # Reports each job that a test enqueues or runs, with the message that a real queue would get. A message has
  # no delay, and goes to the manifest's first queue if the manifest lacks its own.
  module Jobs
    class << self
      def message(queue)
        settings = RehearseHarvest.settings
        queue = settings["queues"].include?(queue.to_s) ? queue.to_s : settings["queues"].first
        { queue: "#{settings["broker"]}/#{settings["aliases"][queue]}", body: yield(queue) }
      end

      def sidekiq_message(item)
        item = item.transform_keys(&:to_s).except("at", "created_at", "enqueued_at")
        message(item["queue"]) { |queue| JSON.generate(item.merge("class" => item["class"].to_s, "queue" => queue, "jid" => ID)) }
      end

      def active_job_message(job)
        data = job.serialize.merge("job_id" => ID, "executions" => 0).except("enqueued_at", "scheduled_at")
        case RehearseHarvest.settings["library"]
        when "sidekiq"
          options = job.class.respond_to?(:get_sidekiq_options) ? job.class.get_sidekiq_options : {}
          wrapper = "ActiveJob::QueueAdapters::SidekiqAdapter::JobWrapper"
          sidekiq_message(options.merge("class" => wrapper, "wrapped" => job.class.name, "queue" => job.queue_name, "args" => [data]))
        when "delayed-job"
          message(nil) { YAML.dump(ActiveJob::QueueAdapters::DelayedJobAdapter::JobWrapper.new(data)) }
        end
      end

      # Returns the name that the presets find. One job class delivers the mail of all mailers.
      def name_of(job)
        is_mail = job.class.name.to_s.start_with?("ActionMailer::")
        is_mail ? job.serialize["arguments"].first.to_s : job.class.name.to_s
      end

      def wrapper?(job_class)
        job_class.to_s.start_with?("ActiveJob::", "Sidekiq::ActiveJob::")
      end
    end

    module ActiveJobHooks
      def enqueue(*)
        RehearseHarvest.on_job(Jobs.name_of(self), -> { Jobs.active_job_message(self) }, is_enqueued: true) { super }
      end

      def perform_now
        RehearseHarvest.on_job(Jobs.name_of(self), -> { Jobs.active_job_message(self) }, is_enqueued: false) { super }
      end
    end

    module SidekiqClientHooks
      def push(item)
        job_class = item["class"]
        return super if Jobs.wrapper?(job_class)

        options = job_class.respond_to?(:get_sidekiq_options) ? job_class.get_sidekiq_options : {}
        RehearseHarvest.on_job(job_class.to_s, -> { Jobs.sidekiq_message(options.merge(item)) }, is_enqueued: true) { super }
      end
    end

    # Tests usually call `SomeJob.new.perform`, which passes through no method of Sidekiq.
    module SidekiqClassHooks
      def new(...)
        super.tap { |job| job.singleton_class.prepend(SidekiqJobHooks) unless Jobs.wrapper?(self) }
      end
    end

    module SidekiqJobHooks
      ruby2_keywords def perform(*args)
        encode = -> { Jobs.sidekiq_message(self.class.get_sidekiq_options.merge("class" => self.class, "args" => args)) }
        RehearseHarvest.on_job(self.class.to_s, encode, is_enqueued: false) { super(*args) }
      end
    end
  end
end
