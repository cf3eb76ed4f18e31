module RehearseHarvest
  # Reports the requests that reach a Rails application, in the form in which a real client would send them.
  module Requests
    SAFE_METHODS = %w[GET HEAD OPTIONS].freeze

    class << self
      def describe(env)
        input = env["rack.input"]
        body = input ? input.read.tap { input.rewind } : ""
        headers = env.select { |key, _| key.start_with?("HTTP_") }.to_h { |key, value| [key[5..].tr("_", "-").downcase, value.to_s] }
        headers["content-type"] = env["CONTENT_TYPE"] if env["CONTENT_TYPE"]
        headers["host"] = "localhost" if headers.fetch("host", "example.com").include?("example.")
        # In production, Rails usually redirects a request that has not come through TLS.
        headers["x-forwarded-proto"] = "https"
        path = [env["PATH_INFO"], env["QUERY_STRING"]].map(&:to_s).reject(&:empty?).join("?")
        {
          process: RehearseHarvest.settings["server"],
          method: env["REQUEST_METHOD"],
          path: path,
          headers: headers.except("content-length", "connection", "version"),
          body: RehearseHarvest.bytes(body)
        }
      end

      # Tests have their own secret key, and no protection against forgery. So the deployment must create the
      # session and its token.
      def with_new_login(request, session)
        data = JSON.generate(session.except("session_id", "_csrf_token", "flash"))
        script = "session = JSON.parse(#{data.inspect})\n#{File.read(File.join(__dir__, "login.rb"))}"
        rails = File.exist?(File.join(RehearseHarvest.settings["project"], "bin/rails")) ? ["bin/rails"] : %w[bundle exec rails]
        request.merge(headers: request[:headers].except("cookie"), login: [*rails, "runner", script])
      end
    end

    module Hooks
      def call(env)
        test = RehearseHarvest.current
        test&.request = nil
        return super if !test || SAFE_METHODS.include?(env["REQUEST_METHOD"]) || !RehearseHarvest.settings["server"]

        session = {}
        RehearseHarvest.reporting("save a request") do
          request = Requests.describe(env)
          fallback = -> { Requests.with_new_login(request, session) } unless config.api_only
          test.request = [{ request: request, **test.state }, fallback]
        end
        # Warden's test helper puts its user into the session only during the request.
        super.tap { RehearseHarvest.reporting("read a session") { session.merge!(env["rack.session"].to_h) } }
      ensure
        test&.request = nil
      end
    end
  end
end
