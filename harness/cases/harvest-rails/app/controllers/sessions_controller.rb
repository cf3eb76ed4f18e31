class SessionsController < ActionController::Base
  def create
    session[:mail] = params.require(:mail)
    head :created
  end
end
