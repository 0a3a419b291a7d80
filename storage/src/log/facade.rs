//! The methods of [`Log`](super::Log), by subject. Each documents its contract, and delegates to a part of the log, such as its writer, or
//! to a type for one operation, such as a truncation.

mod cleanup;
mod durability;
mod integrity;
mod producers;
mod records;
