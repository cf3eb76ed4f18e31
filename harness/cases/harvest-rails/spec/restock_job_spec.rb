ENV["RAILS_ENV"] = "test"
require_relative "../config/environment"

load Rails.root.join("db/schema.rb")

RSpec.describe RestockJob do
  it "adds the copies of a delivery" do
    product = Product.create!(name: "book", copies: 1)
    File.write("delivery.txt", "book 2")
    RestockJob.new.perform("delivery.txt")
    expect(product.reload.copies).to eq(3)
  ensure
    File.delete("delivery.txt")
  end
end
