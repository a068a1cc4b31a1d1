//! Opens pages in headless Chromium.

use std::process::Command;

/// Opens a page with further arguments. Returns standard output and standard error of the browser.
///
/// # Panics
/// Chromium is not installed, or fails.
pub fn browse(args: &[&str], url: &str) -> (String, String) {
    crate::tools::require_ignored();
    let profile = tempfile::tempdir().expect("a folder");
    // On a busy machine, the accessibility check of all pages takes minutes.
    let done = Command::new("timeout")
        .args([
            "600",
            "chromium",
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--hide-scrollbars",
            "--enable-logging=stderr",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(args)
        .arg(url)
        .output()
        .expect("Chromium runs (tests/tools/install --system-packages)");
    let [output, errors] =
        [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    assert!(done.status.success(), "{}: {errors}", done.status);
    (output, errors)
}

/// Returns a picture of a page in PNG format. The console of the browser must not report a problem
/// with the page.
///
/// # Panics
/// The console reports a problem, or Chromium fails.
pub fn screenshot(url: &str, [width, height]: [usize; 2], dark: bool) -> Vec<u8> {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("page.png");
    let (size, picture) = (
        format!("--window-size={width},{height}"),
        format!("--screenshot={}", path.display()),
    );
    let mut args = vec![size.as_str(), &picture];
    if dark {
        args.push("--blink-settings=preferredColorScheme=0");
    }
    let (_, errors) = browse(&args, url);
    assert!(!errors.contains("CONSOLE"), "{errors}");
    std::fs::read(path).expect("a picture")
}
