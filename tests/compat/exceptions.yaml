# What a release offered, and later ones cannot. `page` is the text that tells users, in
# docs/upgrading.md. `probe` and `facts` are lines of each release's surface; for a Rust signature,
# `probe` is the name in the comments of its program, and `page` is in old-interfaces.md.
# The exceptions of the chart are in its own tests.
#
# Reasons: corrected-result, and only for 251a9ad: rust-signature, holder-identity, audit-message.

- releases: [251a9ad]
  reason: corrected-result
  probe: status ipamctl check --from nodes.yaml NOW
  facts: ["exit status: 0"]
  page: on files without IPAM objects

- releases: [251a9ad]
  reason: holder-identity
  probe: holder LEASE
  facts: [holderIdentity equals the name of the pod]
  page: read `leaderPod` from `/status`

- releases: [251a9ad]
  reason: audit-message
  probe: audit-trail UNTIL release-address,collect-cold,release-block ipam-operator run --load cluster.yaml NOW --mode audit --leak-grace-period 1s --log-format json
  facts:
  - 'collect-cold: message = "cooled addresses would be freed"'
  - 'release-address: message = "address would be released"'
  - 'release-block: message = "block would be given back"'
  page: compare `legacy_message`

- releases: [251a9ad]
  reason: audit-message
  probe: audit-trail UNTIL release-address,collect-cold,release-block,release-host ipam-operator run --load cluster.yaml NOW --leak-grace-period 1s --log-format json
  facts:
  - 'collect-cold: message = "cooled addresses freed"'
  - 'release-address: message = "address released"'
  - 'release-block: message = "block given back"'
  - 'release-host: message = "departed node cleaned up"'
  page: compare `legacy_message`

- releases: [251a9ad]
  reason: audit-message
  probe: audit-trail UNTIL release-address,collect-cold,release-block,release-host ipam-operator run --mode enforce --leader-elect=false --leak-grace-period 1s --log-format json
  facts:
  - 'collect-cold: message = "cooled addresses freed"'
  - 'release-address: message = "address released"'
  - 'release-block: message = "block given back"'
  - 'release-host: message = "departed node cleaned up"'
  page: compare `legacy_message`

- releases: [251a9ad]
  reason: rust-signature
  probe: auto-assign
  page: "AutoAssign::new(host, Use::Workload).v4(n4).v6(n6)"

- releases: [251a9ad]
  reason: rust-signature
  probe: claim-affinity
  page: "let ClaimedBlocks { claimed, of_others }"

- releases: [251a9ad]
  reason: rust-signature
  probe: ensure-block
  page: "let EnsuredBlocks { v4, v6 }"

- releases: [251a9ad]
  reason: rust-signature
  probe: error-variants
  page: "`AlreadyAssigned`, `NotAssigned`, `HandleNotFound`"

- releases: [251a9ad]
  reason: rust-signature
  probe: owned-by
  page: "release.judged(attribute.fingerprint())"

- releases: [251a9ad]
  reason: rust-signature
  probe: release-by-handle
  page: "ipam.release_by_handle(&id).await?.ips"

- releases: [251a9ad]
  reason: rust-signature
  probe: table
  page: "and implement `scan`"

- releases: [251a9ad]
  reason: rust-signature
  probe: finding-object
  page: "`Finding::object` as a `String`"

- releases: [0d8f45f]
  reason: corrected-result
  probe: values ipamctl show --node node-1 --from plain.yaml NOW -o json
  facts: ["$.items[].claimableV4 = 19", "$.items[].claimableV6 = 20"]
  page: count the blocks that the pools can give

- releases: [0d8f45f, 6dc34e5, 8cd50bc, 7c01091, 72cbb22, 08f7333, aa6a425, fa659d7, 4db80ea]
  reason: corrected-result
  probe: values ipamctl explain 10.0.0.2 --from plain.yaml NOW -o json
  facts: ["$.items[].obstacles[]: string"]
  page: An address whose cooldown has ended counts as free

- releases: [0d8f45f, 6dc34e5, 8cd50bc, 7c01091, 72cbb22, 08f7333, aa6a425, fa659d7, 4db80ea]
  reason: corrected-result
  probe: fields ipamctl explain 10.48.7.16 --from cluster.yaml NOW -o json
  facts: ["$.items[].obstacles[]: string"]
  page: An address whose cooldown has ended counts as free
