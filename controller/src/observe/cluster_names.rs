//! Names by which the status page shows the cluster.

use axum::http::Uri;
use ipam_client::Endpoint;
use ipam_diagnosis::Target;

/// Names of the cluster that do not depend on its objects; empty if unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterNames {
    /// Name in the configuration.
    pub configured: String,
    /// Context of the kubeconfig, or the files of a simulation.
    pub source: String,
    /// Address of the API server.
    pub server: String,
    /// Files of a simulation.
    pub files: Vec<String>,
}

impl ClusterNames {
    /// Returns the text by which the header of a page names the cluster.
    pub fn title(&self, guid: &str) -> String {
        match (self.configured.as_str(), self.source.as_str()) {
            ("", "") if guid.is_empty() => self.server.clone(),
            ("", "") => format!("cluster {guid}"),
            ("", one) | (one, "") => one.into(),
            (name, source) => format!("{name} ({source})"),
        }
    }

    /// Returns the options that a suggested command needs to concern the same cluster or files.
    pub fn target(&self) -> Target {
        let has_context = !self.server.is_empty() && !self.source.is_empty();
        Target {
            context: has_context.then(|| self.source.clone()),
            files: self.files.clone(),
            ..Target::default()
        }
    }

    /// Adds the context of the kubeconfig and the address of the API server.
    pub fn set_endpoint(&mut self, endpoint: &Endpoint) {
        self.source.clone_from(&endpoint.context);
        self.server = without_credentials(&endpoint.url).unwrap_or_default();
    }
}

/// Returns the host, port and path of a URL.
fn without_credentials(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    let host = url.authority()?.as_str().rsplit('@').next()?;
    Some(format!("{host}{}", url.path().trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_prefers_names_that_people_have_given() {
        let server = "10.96.0.1:443";
        for (configured, source, guid, title) in [
            ("prod", "admin@prod", "d91b", "prod (admin@prod)"),
            ("prod", "", "d91b", "prod"),
            ("", "admin@prod", "d91b", "admin@prod"),
            ("", "", "d91b", "cluster d91b"),
            ("", "", "", server),
        ] {
            let names = ClusterNames {
                configured: configured.into(),
                source: source.into(),
                server: server.into(),
                files: Vec::new(),
            };
            assert_eq!(names.title(guid), title);
        }
    }

    #[test]
    fn address_of_the_server_has_no_credentials() {
        for (url, server) in [
            ("https://127.0.0.1:6443/", "127.0.0.1:6443"),
            (
                "https://user:secret@proxy.example/clusters/c-1/",
                "proxy.example/clusters/c-1",
            ),
        ] {
            let mut names = ClusterNames::default();
            names.set_endpoint(&Endpoint {
                context: "first".into(),
                url: url.into(),
            });
            assert_eq!(
                (names.source.as_str(), names.server.as_str()),
                ("first", server)
            );
        }
    }
}
