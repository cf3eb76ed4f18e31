require "sidekiq"
require "webrick"

server = WEBrick::HTTPServer.new(BindAddress: "127.0.0.1", Port: ENV.fetch("PORT"))
server.mount_proc("/orders") do |request, response|
  Sidekiq::Client.push("class" => "ChargeJob", "args" => [JSON.parse(request.body).fetch("order")])
  response.status = 202
end
server.start
