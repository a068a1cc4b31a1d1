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

    pub const SIDES: [u8; 2] = [3, 4];
    pub type Length = u32;
}

mod private {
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
}

#[doc(hidden)]
#[deprecated]
pub fn old_name() {}
