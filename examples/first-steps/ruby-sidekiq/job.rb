require "net/http"
require "pg"
require "sidekiq"

# Charges an order and stores a receipt. Sidekiq runs the whole job again if any part of it fails.
class ChargeJob
  include Sidekiq::Worker

  def perform(order)
    headers = { "Content-Type" => "application/json" }
    headers["Idempotency-Key"] = order unless ENV["BROKEN"]
    Net::HTTP.post(URI("#{ENV.fetch("PAYMENTS_URL")}/charges"), JSON.generate(order: order), headers).value
    PG.connect(ENV.fetch("DATABASE_URL")) do |database|
      database.exec_params("insert into receipts values ($1) on conflict do nothing", [order])
    end
  end
end
