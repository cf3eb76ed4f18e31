//! Maps rows to structs.
//!
//! The `sqlx` derive macros would compile its driver and runtime a second time, which costs about a
//! tenth of a clean build.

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
