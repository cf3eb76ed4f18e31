module RehearseHarvest
  # Reads every row that a test sees. It uses the test's own connection, because another one would not see the
  # open transaction.
  module Rows
    # These describe the schema, which the manifest's `prepare` commands create. A row of a queue would run as a job.
    OMITTED = /\A(ar_internal_metadata|schema_migrations|delayed_jobs)\z/

    class << self
      def read
        return {} unless defined?(ActiveRecord::Base) && ActiveRecord::Base.connected?
        raise "the Rails environment is `#{Rails.env}`, and not `test`" if defined?(Rails.env) && !Rails.env.test?

        connection = ActiveRecord::Base.connection
        connection.uncached do
          names = connection.tables.grep_v(OMITTED)
          filled = filled(connection, names)
          names.to_h { |name| [name, filled.include?(name) ? read_table(connection, name) : {}] }
        end
      end

      private

      # With this name, a query is left out of the counts that tests check.
      def query(connection, sql)
        connection.select_rows(sql, "SCHEMA")
      end

      # One query for many tables is several times faster than one for each. SQLite allows 500 parts.
      def filled(connection, names)
        names.each_slice(400).flat_map do |slice|
          parts = slice.map { |name| "select #{connection.quote(name)} from (select 1 from #{connection.quote_table_name(name)} limit 1) one" }
          query(connection, parts.join(" union all ")).flatten
        end
      end

      def read_table(connection, name)
        columns = connection.columns(name).reject { |column| column.respond_to?(:virtual?) && column.virtual? }
        values = columns.map do |column|
          quoted = connection.quote_column_name(column.name)
          next "#{quoted}::text" if connection.adapter_name.start_with?("Post")

          column.type == :binary ? "hex(#{quoted})" : "cast(#{quoted} as char)"
        end
        rows = query(connection, "select #{values.join(", ")} from #{connection.quote_table_name(name)}")
        rows = rows.map { |row| row.zip(values).map { |value, sql| value && sql.start_with?("hex(") ? "\\x#{value}" : value } }
        { columns: columns.map(&:name), rows: rows }
      end
    end
  end
end
