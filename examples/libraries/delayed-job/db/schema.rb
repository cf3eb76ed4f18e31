ActiveRecord::Schema.define(version: 1) do
  create_table :orders do |table|
    table.string :reference, null: false, index: { unique: true }
    table.boolean :is_shipped, :is_quarantined, null: false, default: false
    table.timestamps
  end

  create_table :unfinished, id: :string, primary_key: :reference do |table|
    table.integer :starts, null: false
  end

  create_table :products do |table|
    table.string :name, null: false
    table.integer :copies, null: false
  end

  create_table :delayed_jobs do |table|
    table.integer :priority, :attempts, null: false, default: 0
    table.text :handler, :last_error
    table.datetime :run_at, :locked_at, :failed_at
    table.string :locked_by, :queue
    table.timestamps
  end
end
