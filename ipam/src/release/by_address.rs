//! The methods that release given addresses.

use super::{EarlierReleases, KnownHandles, Release, ReleaseReport, UnfinishedHandle};
use crate::clock::Clock;
use crate::store::Datastore;
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Releases addresses.
    ///
    /// Each address has its own result: a stale allocation or a failing block does not stop the
    /// release of the others. **`Ok` does not mean that any address was released**, so check
    /// [`ReleaseReport::outcomes`].
    ///
    /// # Errors
    /// The configuration, the pools or the blocks could not be read. Errors are returned only
    /// before the first write; later failures are part of the report.
    ///
    /// # Examples
    /// Pass the handle and the sequence number on which you based the decision. If the address `ip`
    /// was allocated again in the meantime, the new allocation is kept:
    ///
    /// ```
    /// use ipam::{AssignIp, Outcome, Release};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let ip = "10.0.0.7".parse()?;
    /// # ipam.assign_ip(&ipam::AssignIp::new(ip, "node-1").handle("web")).await?;
    /// let seen = ipam.assignment_attributes(ip).await?;
    /// let releases = [Release::exact(ip, seen.handle.as_deref(), seen.seq, Some(seen.block))];
    /// let report = ipam.release_ips(&releases).await?;
    /// for (ip, outcome) in &report.outcomes {
    ///     match outcome {
    ///         Outcome::Released | Outcome::AlreadyFree => {}
    ///         Outcome::Stale(why) => eprintln!("{ip} was kept, so decide again: {why}"),
    ///         Outcome::Failed(error) => eprintln!("{ip} was not released: {error}"),
    ///         Outcome::Unknown(error) => eprintln!("{ip} may still be allocated: {error}"),
    ///     }
    /// }
    /// for (handle, reason) in &report.handles_behind {
    ///     eprintln!("the count of {handle} stays too high until a repair: {reason}");
    /// }
    /// assert_eq!(report.outcomes[&ip], Outcome::Released);
    ///
    /// // The same request does not release a later allocation, even one of the same handle.
    /// ipam.assign_ip(&AssignIp::new(ip, "node-1").handle("web")).await?;
    /// let report = ipam.release_ips(&releases).await?;
    /// assert!(matches!(report.outcomes[&ip], Outcome::Stale(_)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "ReleaseIPs")]
    pub async fn release_ips(&self, releases: &[Release]) -> Result<ReleaseReport, Error> {
        self.release_ips_with_handles(releases, &mut KnownHandles::default())
            .await
    }

    /// Releases addresses like [`Ipam::release_ips`], and caches the handle objects in `known`. To
    /// release many addresses in batches with fewer reads, pass the same `known` to each call.
    ///
    /// # Errors
    /// Those of [`Ipam::release_ips`].
    pub async fn release_ips_with_handles(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
    ) -> Result<ReleaseReport, Error> {
        let (report, _) = self.release_all_of(releases, known, None).await?;
        Ok(report)
    }

    /// Releases addresses like [`Ipam::release_ips_with_handles`], for a caller that passes the
    /// returned handles to [`Ipam::finish_handle`].
    ///
    /// That requires the revision of each handle from before the release. So a block is not written
    /// while the store fails to answer for one of its handles, and a handle is not written while the
    /// outcome for one of its blocks is unknown.
    ///
    /// # Errors
    /// Those of [`Ipam::release_ips`].
    // No crate of this repository calls this method. It stays because the compatibility tests have
    // recorded it, which makes it stable.
    #[doc(hidden)]
    pub async fn release_ips_resumably(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
    ) -> Result<(ReleaseReport, Vec<UnfinishedHandle>), Error> {
        self.release_ips_after(releases, known, &EarlierReleases::default())
            .await
    }

    /// Does the same as [`Ipam::release_ips_resumably`]. A handle also waits for the `earlier`
    /// releases, which the caller has yet to finish.
    ///
    /// # Errors
    /// Those of [`Ipam::release_ips`].
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    pub async fn release_ips_after(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
        earlier: &EarlierReleases<'_>,
    ) -> Result<(ReleaseReport, Vec<UnfinishedHandle>), Error> {
        self.release_all_of(releases, known, Some(earlier)).await
    }
}
