//! Reads a process's `container` settings. Also parses memory sizes, and environment variables
//! whose values do not support placeholders.

use std::collections::BTreeMap;

use rehearsal_core::driver::ContainerSettings;

use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{child_path, choice, mapping, read_each, scalar, wrong_type};
use crate::yaml::node::{Node, Value};

/// The settings that apply when a process runs in a container.
#[derive(Clone, Debug, Default)]
pub struct Container {
    /// The image and the resource limits.
    pub settings: ContainerSettings,
    pub address: Address,
}

/// Controls whether a restarted process keeps its IP address and host name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Address {
    #[default]
    Kept,
    Fresh,
}

keys! {
    ContainerKeys: "container", "Container settings";

    /// The image that contains the program. If unset, rehearse builds a minimal image from the
    /// program and its libraries on this machine.
    IMAGE("image") { shape: Text, default: Described("none"), example: "registry.example/shop:7" }
    /// The maximum number of CPUs that the container can use.
    CPUS("cpus") { shape: Float, default: Described("no limit"), example: "0.5" }
    /// Controls whether a restarted process keeps its IP address and host name (`kept`) or gets new
    /// ones (`fresh`).
    ADDRESS("address") {
        shape: Words(&["kept", "fresh"]),
        default: Literal("kept"),
        example: "fresh",
    }
}

pub(crate) fn read_container<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<Container> {
    let table = Table::read(cx, node, ContainerKeys::ALL, title)?;
    let image = table.text(cx, ContainerKeys::IMAGE);
    let cpus = table.optional(cx, ContainerKeys::CPUS, |cx, node| {
        read_cpus(cx, node, table.key_path(ContainerKeys::CPUS)).map(Some)
    });
    let address = match table.text(cx, ContainerKeys::ADDRESS) {
        None => None,
        Some(None) => Some(Address::Kept),
        Some(Some((written, span))) => {
            let key_path = table.key_path(ContainerKeys::ADDRESS);
            choice(
                cx,
                span,
                key_path,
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
        settings: ContainerSettings {
            image: image?.map(|(image, _)| image.to_owned()),
            cpus: cpus?,
            ..ContainerSettings::default()
        },
        address: address?,
    })
}

pub(crate) fn read_plain_environment<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<BTreeMap<String, String>> {
    read_each(mapping(cx, node, title)?, |(name, _, value)| {
        let value = scalar(cx, value, &child_path(title, name))?;
        Some((name.to_owned(), value.to_owned()))
    })
}

/// Reads a memory size such as `256MiB` and returns it in bytes.
pub(crate) fn read_size(cx: &mut Context<'_>, node: &Node, key_path: String) -> Option<u64> {
    let (Value::Text(written) | Value::Number(written)) = &node.value else {
        return wrong_type(cx, node, key_path, SIZE);
    };
    match parse_size(written) {
        Some(size) => Some(size),
        None => wrong_type(cx, node, key_path, SIZE),
    }
}

const SIZE: &str = "a memory size such as `256MiB` or `2GiB`";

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

/// Reads a CPU limit such as `0.5`.
fn read_cpus(cx: &mut Context<'_>, node: &Node, key_path: String) -> Option<f64> {
    let expected = "a number of CPUs from 0.01 to 1024";
    let Value::Number(written) = &node.value else {
        return wrong_type(cx, node, key_path, expected);
    };
    match written.parse::<f64>() {
        Ok(cpus) if (0.01..=1024.0).contains(&cpus) => Some(cpus),
        _ => wrong_type(cx, node, key_path, expected),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_requires_unit() {
        assert_eq!(parse_size("256MiB"), Some(256 << 20));
        assert_eq!(parse_size("2 GiB"), Some(2 << 30));
        for invalid in ["256", "256M", "MiB", "0MiB", "1.5GiB", "99999999999GiB", ""] {
            assert_eq!(parse_size(invalid), None, "{invalid}");
        }
    }
}
