# Creates a session with the entries of `session`. It runs in the deployment, and prints the session's cookie and its
# token against forgery.
application = Rails.application
token = nil
log_in = lambda do |env|
  request = ActionDispatch::Request.new(env)
  request.session.update(session)
  controller = request.controller_instance = ActionController::Base.new
  controller.request = request
  token = controller.send(:form_authenticity_token)
  [200, {}, []]
end
store = application.config.session_store.new(log_in, application.config.session_options.dup)
env = Rack::MockRequest.env_for("https://localhost/").merge(application.env_config)
_, headers, = ActionDispatch::Cookies.new(store).call(env)
cookies = Array(headers["Set-Cookie"] || headers["set-cookie"]).flat_map(&:lines).map { |line| line[/[^;]*/] }
puts "", "cookie: #{cookies.join("; ")}", "x-csrf-token: #{token}"
