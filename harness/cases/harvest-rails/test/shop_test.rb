ENV["RAILS_ENV"] = "test"
require_relative "../config/environment"
require "rails/test_help"

load Rails.root.join("db/schema.rb")

class ShopTest < ActionDispatch::IntegrationTest
  test "a customer who is logged in gets a reminder" do
    post "/sessions", params: { mail: "ada@example.com" }
    assert_enqueued_emails(1) { post "/reminders", params: { order: Order.create!(reference: "first").id } }
  end
end
