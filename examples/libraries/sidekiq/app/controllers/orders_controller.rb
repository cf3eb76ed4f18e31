class OrdersController < ActionController::API
  # Rails answers 500 if this raises, and the client then repeats the request.
  def create
    order = Order.create_or_find_by!(reference: params.require(:reference))
    ShipOrderJob.perform_later(order)
    head :accepted
  end
end
