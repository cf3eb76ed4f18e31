require_relative "boot"
require "rails"
%w[active_record active_job action_controller].each { |part| require "#{part}/railtie" }

Bundler.require

module Shop
  MAX_CRASHES = 3

  # Ships an order, unless it keeps killing the worker. Delayed Job counts only the attempts that raise an error.
  def self.ship_or_quarantine(order)
    database = Order.connection
    reference = database.quote(order.reference)
    starts = database.exec_query(<<~SQL).first["starts"]
      insert into unfinished values (#{reference}, 1)
      on conflict (reference) do update set starts = unfinished.starts + 1 returning starts
    SQL
    return Order.where(id: order.id, is_shipped: false).update_all(is_quarantined: true) if starts > MAX_CRASHES

    begin
      yield
    ensure
      # Only a crash leaves the row behind, so the errors of an outage do not add up.
      database.execute("delete from unfinished where reference = #{reference}")
    end
  end

  class Application < Rails::Application
    config.load_defaults 6.1
    config.api_only = true
    config.cache_classes = true
    config.eager_load = true
    config.secret_key_base = "only for this example"
    config.active_record.dump_schema_after_migration = false
    config.active_job.queue_adapter = :delayed_job
    config.after_initialize do
      # Bug: without this, an order that kills the worker is delivered again forever.
      ShipOrderJob.around_perform { |job, ship| Shop.ship_or_quarantine(*job.arguments, &ship) } unless ShipOrderJob::BROKEN
    end
  end
end

Delayed::Worker.max_attempts = 5
Delayed::Worker.destroy_failed_jobs = false
