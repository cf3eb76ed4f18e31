//! Preloads a library from the host into the programs of an image.

use std::ffi::OsString;
use std::path::Path;

use testcontainers::core::AccessMode;
use testcontainers::{GenericImage, ImageExt as _};

use super::engine::Engine;
use super::image;
use super::incarnation::{exit_outcome, mount_at_same_path};
use crate::exit::ExitOutcome;
use crate::variables::Variables;

/// The variables to which the harness adds its own items, each with its separator.
const LISTS: [(&str, &str); 4] = [
    (crate::variables::JAVA_OPTIONS, " "),
    ("LD_PRELOAD", ":"),
    ("PYTHONPATH", ":"),
    ("NODE_OPTIONS", " "),
];
/// The platform's ABI fixes the paths of the dynamic loaders of glibc and musl.
const LOADERS: [&str; 2] = if cfg!(target_arch = "aarch64") {
    ["/lib/ld-linux-aarch64.so.1", "/lib/ld-musl-aarch64.so.1"]
} else {
    ["/lib64/ld-linux-x86-64.so.2", "/lib/ld-musl-x86_64.so.1"]
};

/// Returns whether the programs in `image` start if `library` is preloaded, which they do not with an
/// older glibc. The library must exit with 0 when it is run as a program.
pub(super) async fn can_load(engine: &Engine, image: &str, library: &Path) -> bool {
    for loader in LOADERS {
        if let Some(outcome) = run_loader(engine, image, loader, library).await {
            return outcome == ExitOutcome::Code(0);
        }
    }
    // An image without a loader has only static programs, which ignore the library.
    true
}

/// Returns `None` if `loader` cannot be started.
async fn run_loader(
    engine: &Engine,
    image: &str,
    loader: &str,
    library: &Path,
) -> Option<ExitOutcome> {
    let (repository, tag) = image::split(image);
    // An image may have no shell or other program that is safe to run.
    let request = GenericImage::new(repository, tag)
        .with_entrypoint(loader)
        .with_cmd([library.display().to_string()])
        .with_mount(mount_at_same_path(library).with_access_mode(AccessMode::ReadOnly))
        .with_labels(engine.labels.for_purpose("probe"))
        .with_host_config_modifier(|host| {
            host.network_mode = Some("none".to_owned());
            host.publish_all_ports = Some(false);
        });
    let name = engine.labels.name("probe");
    let container = engine.launch("test an image", &name, request).await.ok()?;
    let outcome = exit_outcome(engine, &container).await;
    engine.remove_container(&container).await;
    Some(outcome)
}

/// Prepends the image's value to each list variable that the harness has extended. The container's
/// variable would otherwise replace it, and the image would lose its allocator, for example.
pub(super) async fn keep_defaults(
    engine: &Engine,
    image: &str,
    library: &Path,
    environment: &mut Variables,
) {
    // If this fails, the start of the container fails too and reports the cause.
    let inspected = engine.inspect_image(image).await.ok();
    let defaults = inspected.and_then(|inspected| inspected.config?.env);
    let directory = library.parent().unwrap_or(library).to_string_lossy();
    prepend_defaults(&defaults.unwrap_or_default(), &directory, environment);
}

fn prepend_defaults(defaults: &[String], directory: &str, environment: &mut Variables) {
    for (name, image_value) in defaults
        .iter()
        .filter_map(|assignment| assignment.split_once('='))
    {
        if let Some((_, separator)) = LISTS.iter().find(|(list, _)| *list == name)
            && let Some(items) = environment.get_mut(&OsString::from(name))
            && has_our_item(&items.to_string_lossy(), directory)
        {
            *items = format!("{image_value}{separator}{}", items.display()).into();
        }
    }
}

/// The harness adds files from the library's `directory`, and for Java a trust store with the
/// proxies' certificate. Any other value comes from the manifest, which may replace the image's.
fn has_our_item(list: &str, directory: &str) -> bool {
    list.contains(directory) || list.contains("trustStore=")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_keeps_its_items_unless_the_manifest_replaces_them() {
        let variables = |libraries: &str| {
            let pairs = [("LD_PRELOAD", libraries), ("PYTHONPATH", "/mine")];
            Variables::from(pairs.map(|(name, value)| (name.into(), value.into())))
        };
        let mut environment = variables("/run/preload.so");
        let defaults = ["PATH=/bin", "LD_PRELOAD=libjemalloc.so", "PYTHONPATH=/app"];
        prepend_defaults(&defaults.map(str::to_owned), "/run", &mut environment);
        assert_eq!(environment, variables("libjemalloc.so:/run/preload.so"));
    }
}
