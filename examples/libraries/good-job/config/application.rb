require_relative "boot"
require "rails"
%w[active_record active_job action_controller].each { |part| require "#{part}/railtie" }

Bundler.require

module Shop
  class Application < Rails::Application
    config.load_defaults 6.1
    config.api_only = true
    config.cache_classes = true
    config.eager_load = true
    config.secret_key_base = "only for this example"
    config.active_record.dump_schema_after_migration = false
    config.active_job.queue_adapter = :good_job
  end
end

# GoodJob leaves retries to Active Job.
ActiveSupport.on_load(:active_job) do
  # Turns a crash into an error of the next run, so that it counts as an attempt.
  include GoodJob::ActiveJobExtensions::InterruptErrors
  retry_on StandardError, attempts: 4, wait: 2.minutes
end
