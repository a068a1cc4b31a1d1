//! Pods, handles and nodes: the objects that are written from templates.

use std::sync::OnceLock;

use serde_json::{Value, json};

use super::names::{self, Sandbox};
use super::template::{Template, Texts};
use super::text::Text;
use super::{CREATED, FIRST_REVISION, Format};

/// A stage in the life of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Pending,
    Running,
    /// The pod is being deleted, and its containers have ended.
    Stopped,
}

impl Stage {
    pub fn phase(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Running => "Running",
            Self::Stopped => "Succeeded",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Pod {
    pub sandbox: Sandbox,
    pub revision: u32,
    pub stage: Stage,
}

#[derive(Clone, Copy, Debug)]
pub struct Handle {
    pub sandbox: Sandbox,
    pub revision: u32,
}

/// A node, which never changes.
#[derive(Clone, Copy, Debug)]
pub struct Node(pub u32);

/// A template for each format, made when it is first needed.
struct Templates([OnceLock<Template>; 4]);

impl Templates {
    const fn new() -> Self {
        Self([const { OnceLock::new() }; 4])
    }

    fn get(&self, format: Format, make: impl FnOnce() -> Template) -> &Template {
        let index = 2 * usize::from(format.is_protobuf) + usize::from(format.is_metadata);
        self.0[index].get_or_init(make)
    }
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

impl Pod {
    pub fn texts(self) -> Texts<10> {
        let sandbox = self.sandbox;
        [
            ("name", sandbox.pod_name()),
            ("namespace", sandbox.namespace()),
            ("app", sandbox.app()),
            ("hash", sandbox.hash()),
            ("uid", names::uid("Pod", sandbox.seed())),
            ("revision", Text::new("").number(self.revision)),
            ("node", names::node(sandbox.node())),
            ("host", names::host(sandbox.node())),
            ("address", names::address_text(sandbox.offset)),
            ("container", sandbox.container()),
        ]
    }

    pub fn template(self, format: Format) -> &'static Template {
        /// By stage, and by the length of the address.
        static ALL: [[Templates; 16]; 3] = [const { [const { Templates::new() }; 16] }; 3];
        let length = names::address_text(self.sandbox.offset).bytes().len();
        let make = || Template::new(&self.object(), &self.texts(), format);
        ALL[self.stage as usize][length].get(format, make)
    }

    fn object(self) -> Value {
        let mut pod = parsed(include_str!("pod.json"));
        if self.stage != Stage::Running {
            pod["metadata"]["annotations"] = json!({});
            pod["status"] = json!({ "phase": self.stage.phase() });
        }
        if self.stage == Stage::Stopped {
            pod["metadata"]["deletionTimestamp"] = CREATED.into();
        }
        pod
    }
}

impl Handle {
    pub fn texts(self) -> Texts<4> {
        [
            ("container", self.sandbox.container()),
            ("uid", names::uid("IPAMHandle", self.sandbox.seed())),
            ("revision", Text::new("").number(self.revision)),
            ("block", names::cidr(self.sandbox.block())),
        ]
    }

    pub fn template(self, format: Format) -> &'static Template {
        /// By the length of the block's CIDR.
        static ALL: [Templates; 19] = [const { Templates::new() }; 19];
        let length = names::cidr(self.sandbox.block()).bytes().len();
        let make = || Template::new(&parsed(include_str!("handle.json")), &self.texts(), format);
        ALL[length].get(format, make)
    }
}

impl Node {
    pub fn texts(self) -> Texts<4> {
        [
            ("name", names::node(self.0)),
            ("uid", names::uid("Node", self.0.into())),
            ("revision", Text::new("").number(FIRST_REVISION)),
            ("host", names::host(self.0)),
        ]
    }

    pub fn template(self, format: Format) -> &'static Template {
        static ALL: Templates = Templates::new();
        let make = || Template::new(&parsed(include_str!("node.json")), &self.texts(), format);
        ALL.get(format, make)
    }
}
