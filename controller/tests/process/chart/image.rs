//! Tests that the documented upgrade replaces the program, whatever image the stored values name.

use std::process::Command;

use super::releases::{Installation, released_chart};
use super::*;
use crate::repo;

const WARNING: &str = "probably contains a different version of the operator";

impl Installation<'_> {
    async fn image(&self) -> Value {
        let deployment = self.object("apps/v1", "Deployment").await;
        deployment["spec"]["template"]["spec"]["containers"][0]["image"].clone()
    }

    /// Saves the installed values, edits the image and upgrades, as the manual says. Returns the
    /// notes.
    fn upgrade_as_documented(&self, tag: &str) -> String {
        let saved = self.helm(&["get", "values"], &["-o", "yaml"]);
        let mut values: Value = yaml_serde::from_str(&saved).expect("YAML");
        let image = values["image"].as_object_mut().expect("an image");
        image.insert("tag".into(), tag.into());
        image.remove("digest");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), values.to_string()).expect("written");
        let path = file.path().to_str().expect("text");
        self.upgrade(CHART, &["--install", "-f", path])
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_documented_upgrade_replaces_every_stored_image() {
    let plane = ControlPlane::bare(ApiGroup::V3).await;
    let done = Command::new(repo("release/tag")).output().expect("runs");
    let tag = String::from_utf8(done.stdout).expect("text");
    let tag = tag.trim();
    let digest = format!("image.digest=sha256:{}", "0".repeat(64));
    for (name, stored, is_pinned) in [
        ("default", "image.tag=", false),
        ("version", "image.tag=0.1.0", true),
        ("own", "image.tag=stable", true),
        ("digest", &digest, true),
    ] {
        let values = format!("image.registry=r.example,config.mode=enforce,{stored}");
        let old_chart = released_chart("0d8f45f");
        let installation = Installation::new(&plane, name, &old_chart, &["--set", &values]);
        let old_image = installation.image().await;

        let notes = installation.upgrade(CHART, &["--reuse-values"]);
        assert_eq!(installation.image().await == old_image, is_pinned, "{name}");
        assert_eq!(notes.contains(WARNING), is_pinned, "{name}: {notes}");

        let notes = installation.upgrade_as_documented(tag);
        let new_image = format!("r.example/ipam-operator:{tag}");
        assert_eq!(installation.image().await, new_image, "{name}");
        assert!(notes.contains("runs in enforce mode"), "{name}: {notes}");
        assert!(!notes.contains(WARNING), "{name}: {notes}");
        let notes = installation.upgrade(CHART, &["--reuse-values"]);
        assert!(!notes.contains(WARNING), "{name}: {notes}");
    }
}
