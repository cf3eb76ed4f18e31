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
    config.active_job.queue_adapter = :delayed_job
  end
end

Delayed::Worker.max_attempts = 5
Delayed::Worker.destroy_failed_jobs = false
