//! Maps rows to structs.
//!
//! Using the `sqlx` derive macros would compile the database driver and runtime a second time. That
//! would add about 10% to a clean build.

/// Implements `FromRow` by reading each listed field from the column of the same name.
///
/// After a `;`, write `field = function` to compute a field from the whole row. All fields must be
/// listed.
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
