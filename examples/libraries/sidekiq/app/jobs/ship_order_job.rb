require "net/http"

class ShipOrderJob < ActiveJob::Base
  BROKEN = ENV["BROKEN"] == "1"

  sidekiq_options retry: 5 if defined?(Sidekiq)

  def perform(order)
    charge(order)
    Order.transaction do
      is_first = Order.where(id: order.id, is_shipped: false).update_all(is_shipped: true) == 1
      lower_stock if is_first
    end
  end

  private

  def charge(order)
    # Bug: with a new key for each attempt, a retry charges the customer again.
    key = BROKEN ? SecureRandom.uuid : order.reference
    Net::HTTP.start("payments.example.com", read_timeout: 10) do |http|
      body = { reference: order.reference }.to_json
      http.post("/charges", body, "Content-Type" => "application/json", "Idempotency-Key" => key).value
    end
  end

  def lower_stock
    book = Product.find_by!(name: "book")
    # Bug: another job can change the stock between the read and the write.
    BROKEN ? book.update!(copies: book.copies - 1) : book.decrement!(:copies)
  end
end
