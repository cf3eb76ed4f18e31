ActiveRecord::Schema.define(version: 1) do
  create_table :orders do |table|
    table.string :reference, null: false, index: { unique: true }
    table.boolean :is_shipped, null: false, default: false
    table.timestamps
  end

  create_table :products do |table|
    table.string :name, null: false
    table.integer :copies, null: false
  end
end

# This loads the schema that `rails solid_queue:install` would copy.
load SolidQueue::Engine.root.join("lib/generators/solid_queue/install/templates/db/queue_schema.rb")
