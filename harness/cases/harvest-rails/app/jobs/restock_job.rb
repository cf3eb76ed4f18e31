class RestockJob
  include Sidekiq::Worker

  def perform(file)
    name, copies = File.read(Rails.root.join(file)).split
    product = Product.find_by!(name: name)
    # Bug: another job can change the stock between the read and the write.
    product.update!(copies: product.copies + Integer(copies))
  end
end
