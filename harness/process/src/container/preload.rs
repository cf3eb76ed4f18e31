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

const VARIABLE: &str = "LD_PRELOAD";
/// The platform's ABI fixes the path of glibc's dynamic loader.
const LOADER: &str = if cfg!(target_arch = "aarch64") {
    "/lib/ld-linux-aarch64.so.1"
} else {
    "/lib64/ld-linux-x86-64.so.2"
};

/// Returns whether the programs in `image` can preload `library`. With musl or an older glibc, they
/// would fail to start. The library must exit with 0 when it is run as a program.
pub(super) async fn can_load(engine: &Engine, image: &str, library: &Path) -> bool {
    let (repository, tag) = image::split(image);
    // An image may have no shell or other program that is safe to run.
    let request = GenericImage::new(repository, tag)
        .with_entrypoint(LOADER)
        .with_cmd([library.display().to_string()])
        .with_mount(mount_at_same_path(library).with_access_mode(AccessMode::ReadOnly))
        .with_labels(engine.labels.for_purpose("probe"))
        .with_host_config_modifier(|host| {
            host.network_mode = Some("none".to_owned());
            host.publish_all_ports = Some(false);
        });
    let name = engine.labels.name("probe");
    let Ok(container) = engine.launch("test an image", &name, request).await else {
        return false;
    };
    let outcome = exit_outcome(engine, &container).await;
    engine.remove_container(&container).await;
    outcome == ExitOutcome::Code(0)
}

/// Adds the libraries that `image` preloads by itself, such as an allocator, to those in
/// `environment`. The container's variable would otherwise replace the image's.
pub(super) async fn keep_libraries(engine: &Engine, image: &str, environment: &mut Variables) {
    // If this fails, the start of the container fails too and reports the cause.
    let inspected = engine.docker().inspect_image(image).await.ok();
    let defaults = inspected.and_then(|it| it.config?.env);
    prepend_libraries(&defaults.unwrap_or_default(), environment);
}

fn prepend_libraries(defaults: &[String], environment: &mut Variables) {
    let mut defaults = defaults.iter().filter_map(|it| it.split_once('='));
    if let Some((_, own)) = defaults.find(|(name, _)| *name == VARIABLE)
        && let Some(libraries) = environment.get_mut(&OsString::from(VARIABLE))
    {
        *libraries = format!("{own}:{}", libraries.display()).into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_keeps_its_own_libraries() {
        let preloading = |libraries: &str| Variables::from([(VARIABLE.into(), libraries.into())]);
        let mut environment = preloading("/clock.so");
        prepend_libraries(&["PATH=/bin".to_owned()], &mut environment);
        assert_eq!(environment, preloading("/clock.so"));
        prepend_libraries(&["LD_PRELOAD=libjemalloc.so".to_owned()], &mut environment);
        assert_eq!(environment, preloading("libjemalloc.so:/clock.so"));
    }
}
