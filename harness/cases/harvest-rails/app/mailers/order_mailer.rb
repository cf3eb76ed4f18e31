class OrderMailer < ActionMailer::Base
  def reminder(address, order)
    mail(from: "shop@example.com", to: address, subject: "Your order #{order.reference}", body: "It is on its way.")
  end
end
