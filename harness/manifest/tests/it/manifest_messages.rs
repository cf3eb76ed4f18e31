//! Snapshots of the errors for each invalid manifest in `fixtures/manifests/`.

use std::path::{Path, PathBuf};

use insta::{assert_snapshot, with_settings};
use miette::{GraphicalReportHandler, GraphicalTheme};
use rehearsal_manifest::{Manifest, ManifestError};

/// Lists the manifests by relative path, so that the errors are the same on every machine.
fn manifests() -> Vec<PathBuf> {
    let mut paths: Vec<_> = std::fs::read_dir("../fixtures/manifests")
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "yaml")
        })
        .collect();
    paths.sort();
    paths
}

fn name(path: &Path) -> &str {
    path.file_stem().unwrap().to_str().unwrap()
}

fn render(error: &ManifestError) -> String {
    let mut text = String::new();
    GraphicalReportHandler::new_themed(GraphicalTheme::unicode_nocolor())
        .with_width(100)
        .render_report(&mut text, error)
        .unwrap();
    text
}

#[test]
fn errors_show_location_and_hint() {
    let mut invalid_count = 0;
    for path in manifests() {
        if name(&path) == "good" {
            continue;
        }
        let error = Manifest::load(&path).expect_err(name(&path));
        let text = format!("{}\n{}", error.to_plain_text(), render(&error));
        with_settings!({
            snapshot_path => "../../../fixtures/manifests",
            prepend_module_to_snapshot => false,
            omit_expression => true,
        }, {
            assert_snapshot!(name(&path), text);
        });
        invalid_count += 1;
    }
    assert!(
        invalid_count >= 25,
        "found only {invalid_count} invalid manifests"
    );
}

#[test]
fn base_manifest_is_valid() {
    let manifest = Manifest::load(Path::new("../fixtures/manifests/good.yaml"));
    manifest.unwrap_or_else(|error| panic!("{}", error.to_plain_text()));
}

#[test]
fn errors_hide_passwords() {
    let error = Manifest::load(Path::new(
        "../fixtures/manifests/external_without_consent.yaml",
    ));
    let error = error.unwrap_err();
    assert!(!render(&error).contains("hunter2"));
    assert!(!error.to_plain_text().contains("hunter2"));
    assert!(!format!("{error:?}").contains("hunter2"));
}

#[test]
fn reports_missing_file() {
    let error = Manifest::load(Path::new("../fixtures/manifests/none.yaml")).unwrap_err();
    let text = render(&error);
    assert!(text.contains("../fixtures/manifests/none.yaml"), "{text}");
    assert!(text.contains("help:"), "{text}");
}
