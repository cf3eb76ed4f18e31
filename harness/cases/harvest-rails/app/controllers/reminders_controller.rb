class RemindersController < ActionController::Base
  def create
    return head :unauthorized unless session[:mail]

    OrderMailer.reminder(session[:mail], Order.find(params[:order])).deliver_later
    head :accepted
  end
end
