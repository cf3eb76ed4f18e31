require_relative "boot"
require "rails"
%w[active_record active_job action_controller action_mailer rails/test_unit].each { |part| require "#{part}/railtie" }

Bundler.require(*Rails.groups)

module Shop
  class Application < Rails::Application
    config.load_defaults 6.1
    config.cache_classes = true
    config.eager_load = true
    config.hosts.clear
    config.secret_key_base = "only for #{Rails.env}"
    config.active_record.dump_schema_after_migration = false
    config.active_job.queue_adapter = Rails.env.test? ? :test : :sidekiq
    config.action_controller.allow_forgery_protection = !Rails.env.test?
    config.action_mailer.deliver_later_queue_name = "mailers"
    config.action_mailer.smtp_settings = { address: "mail.example.com", read_timeout: 10 }
  end
end
