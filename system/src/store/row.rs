//! Rows as structs. The derive macros of `sqlx` would compile its driver and its runtime a
//! second time, for the compiler: a tenth of a first build.

/// Reads each listed field from the column of its name. After `;` come fields that are no
/// columns, each with a function of the whole row. No field can be left out.
macro_rules! from_row {
    ($name:ident: $($column:ident),+ $(; $other:ident = $read:expr)*) => {
        impl sqlx::FromRow<'_, sqlx::postgres::PgRow> for $name {
            fn from_row(row: &sqlx::postgres::PgRow) -> Result<Self, sqlx::Error> {
                Ok(Self {
                    $($column: sqlx::Row::try_get(row, stringify!($column))?,)+
                    $($other: ($read)(row)?,)*
                })
            }
        }
    };
}
