//! The inner crate of a facade, on which `selftest.py` tries the generator.

pub mod shapes {
    #[derive(Clone, Copy, Debug)]
    pub struct Point<T = u8> {
        pub x: T,
    }

    pub enum Colour {
        Red,
        Green,
    }

    #[non_exhaustive]
    pub enum Growing {
        First(u8),
    }

    #[non_exhaustive]
    pub struct Options {
        #[doc(hidden)]
        pub internal_field: bool,
    }

    #[doc(hidden)]
    pub use crate::private::InternalType;

    #[doc(hidden)]
    pub mod hidden {
        pub fn recorded_function() {}
        pub fn internal_function() {}
    }

    pub const SIDES: [u8; 2] = [3, 4];
    pub type Length = u32;
}

mod private {
    pub struct InternalType;

    pub struct Client<'a> {
        _name: &'a str,
    }

    impl Client<'_> {
        pub const fn port(&self) -> u16 {
            0
        }

        pub fn label(&self, _prefix: &str) -> &str {
            ""
        }

        pub async fn send<T: Clone>(&self, message: T) -> T {
            std::future::ready(()).await;
            message
        }

        #[doc(hidden)]
        pub fn internal_method(&self) {}

        pub fn unpromised(&self) -> crate::Unpromised {
            crate::Unpromised
        }
    }
}

pub use private::Client;

pub struct Unpromised;

pub trait Store: Send {
    type Key: Clone;

    fn get(&self, key: &Self::Key) -> impl Future<Output = u8> + Send;

    #[doc(hidden)]
    fn internal_default(&self) {}
}

mod compat;
pub use compat::old_name;
