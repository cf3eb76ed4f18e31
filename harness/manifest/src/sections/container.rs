//! Reads `container` of a process, memory sizes and environments without placeholders.

use std::collections::BTreeMap;

use rehearsal_core::driver::Room;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, named, scalar, wrong_type};
use crate::yaml::node::{Node, Value};

/// What a process gets where it runs in a container.
#[derive(Clone, Debug, Default)]
pub struct Container {
    /// Image and limits.
    pub room: Room,
    /// Its address and host name after a death.
    pub address: Address,
}

/// Whether the next incarnation has the address and host name of the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Address {
    /// The same.
    #[default]
    Kept,
    /// Another.
    Fresh,
}

keys! {
    ContainerKeys: "container", "A process in a container";

    /// The image; the program is then one in it. Without it the program is put from this machine
    /// into an image with nothing but this machine's libraries.
    IMAGE("image") { shape: Text, default: Described("none"), example: "registry.example/shop:7" }
    /// How many processors' time it may use.
    CPUS("cpus") { shape: Float, default: Described("no limit"), example: "0.5" }
    /// Whether the next incarnation has the IP address and host name of the one before: `kept` or
    /// `fresh`.
    ADDRESS("address") {
        shape: Words(&["kept", "fresh"]),
        default: Literal("kept"),
        example: "fresh",
    }
}

/// `container` of a process.
pub(crate) fn read_container<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
) -> Option<Container> {
    let table = Table::read(cx, node, ContainerKeys::ALL, title)?;
    let image = table.text(cx, ContainerKeys::IMAGE);
    let cpus = match table.get(ContainerKeys::CPUS) {
        None => Some(None),
        Some(node) => read_processors(cx, node, table.what(ContainerKeys::CPUS)).map(Some),
    };
    let address = match table.text(cx, ContainerKeys::ADDRESS) {
        None => None,
        Some(None) => Some(Address::Kept),
        Some(Some((written, span))) => {
            let what = table.what(ContainerKeys::ADDRESS);
            choice(
                cx,
                span,
                what,
                written,
                &table.words(ContainerKeys::ADDRESS),
            )
            .map(|address| match address {
                "fresh" => Address::Fresh,
                _ => Address::Kept,
            })
        }
    };
    Some(Container {
        room: Room {
            image: image?.map(|(image, _)| image.to_owned()),
            cpus: cpus?,
        },
        address: address?,
    })
}

pub(crate) fn read_plain_environment<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<BTreeMap<String, String>> {
    let variables: Vec<_> = named(cx, node, title)?
        .into_iter()
        .map(|(name, _, value)| {
            let value = scalar(cx, value, &format!("`{name}` in {title}"))?;
            Some((name.to_owned(), value.to_owned()))
        })
        .collect();
    variables.into_iter().collect()
}

/// A size of memory in bytes: `256MiB`.
pub(crate) fn read_size(cx: &mut Context<'_>, node: &Node, what: String) -> Option<u64> {
    let (Value::Text(written) | Value::Number(written)) = &node.value else {
        return wrong_type(cx, node, what, SIZE);
    };
    match parse_size(written) {
        Some(size) => Some(size),
        None => wrong_type(cx, node, what, SIZE),
    }
}

const SIZE: &str = "a size of memory like `256MiB` or `2GiB`";

fn parse_size(written: &str) -> Option<u64> {
    let (number, unit) = written.split_at(written.find(|c: char| !c.is_ascii_digit())?);
    let unit: u64 = match unit.trim_start() {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return None,
    };
    number
        .parse::<u64>()
        .ok()?
        .checked_mul(unit)
        .filter(|size| *size > 0)
}

/// How many processors' time: `0.5`.
fn read_processors(cx: &mut Context<'_>, node: &Node, what: String) -> Option<f64> {
    let expected = "a number of processors like `0.5`";
    let Value::Number(written) = &node.value else {
        return wrong_type(cx, node, what, expected);
    };
    match written.parse::<f64>() {
        Ok(cpus) if (0.01..=1024.0).contains(&cpus) => Some(cpus),
        _ => wrong_type(cx, node, what, expected),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_a_unit() {
        assert_eq!(parse_size("256MiB"), Some(256 << 20));
        assert_eq!(parse_size("2 GiB"), Some(2 << 30));
        for wrong in ["256", "256M", "MiB", "0MiB", "1.5GiB", "99999999999GiB", ""] {
            assert_eq!(parse_size(wrong), None, "{wrong}");
        }
    }
}
