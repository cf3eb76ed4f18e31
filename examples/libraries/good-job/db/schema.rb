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

# This runs the migration that `rails generate good_job:install` would copy.
template = GoodJob::Engine.root.join("lib/generators/good_job/templates/install/migrations/create_good_jobs.rb.erb")
eval ERB.new(template.read).result_with_hash(migration_version: "[6.1]"), TOPLEVEL_BINDING
CreateGoodJobs.migrate(:up)
