//! Changes to the stored IPAM configuration.

use crate::clock::Clock;
use crate::model::{Config, ConfigKind};
use crate::modify::{CreateError, create_over};
use crate::store::Datastore;
use crate::store::{Row, StoreError, Table};
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Stores a configuration, unless the stored one is already equal. An invalid stored
    /// configuration can be replaced in this way.
    ///
    /// Set a cooldown only if every node runs Calico v3.33 or later. Older versions
    /// [lose addresses that are in their cooldown](crate#what-a-caller-must-know).
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if `config` is not valid; [`Error::Store`] if the datastore failed,
    /// with [`StoreError::Conflict`] if another client changed the configuration concurrently.
    ///
    /// # Examples
    /// The call replaces all settings, so start from the stored ones. A block limit needs strict
    /// affinity:
    ///
    /// ```
    /// use ipam::Error;
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// let mut config = ipam.get_config().await?;
    /// config.max_blocks_per_host = 4;
    /// assert!(matches!(ipam.set_config(&config).await, Err(Error::InvalidConfig(_))));
    ///
    /// config.strict_affinity = true;
    /// ipam.set_config(&config).await?;
    /// assert_eq!(ipam.get_config().await?, config);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "SetIPAMConfig")]
    pub async fn set_config(&self, config: &Config) -> Result<(), Error> {
        config.validate().map_err(Error::InvalidConfig)?;
        match self.stored_config().await? {
            Some(row) if row.value == *config => Ok(()),
            Some(row) => {
                let new = Row {
                    value: config.clone(),
                    ..row
                };
                Table::<ConfigKind>::update(&self.store, new)
                    .await
                    .map(drop)
                    .map_err(Error::from_write_error)
            }
            None if *config == Config::default() => Ok(()),
            None => match create_over::<ConfigKind, _>(&self.store, &(), config.clone()).await {
                Ok(_) => Ok(()),
                Err(CreateError::Write(StoreError::Exists)) => Err(StoreError::Conflict.into()),
                Err(CreateError::Write(e)) => Err(Error::from_write_error(e)),
                Err(CreateError::Read(e)) => Err(e.into()),
            },
        }
    }

    /// Returns the configuration for a Windows host, which requires strict affinity.
    ///
    /// # Errors
    /// Those of [`Ipam::get_config`], and [`Error::InvalidConfig`] if affinity is not strict.
    pub async fn get_config_on_windows(&self) -> Result<Config, Error> {
        let config = self.get_config().await?;
        if config.strict_affinity {
            Ok(config)
        } else {
            Err(Error::InvalidConfig(
                "strictAffinity is required on Windows".into(),
            ))
        }
    }
}
