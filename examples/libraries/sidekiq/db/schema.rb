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
