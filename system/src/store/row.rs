//! A macro that maps database rows to structs.
//!
//! It replaces the `sqlx` derive macros, which would compile the database driver and the async
//! runtime a second time and add about 10% to the time of a clean build.

/// Implements `FromRow` by reading each listed field from the column of the same name.
///
/// To compute a field from the whole row instead, add `; field = function` after the list. Every
/// field of the struct must appear in one of these two forms.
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
