# The image of ipam-operator and ipamctl: both programs, the C library and the certificates of public
# authorities, nothing else, not root.
#
#   SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) docker buildx build \
#     --platform linux/amd64,linux/arm64 --build-arg REVISION=$(release/revision) \
#     -t REGISTRY/ipam-operator:$(release/tag) --push .
#
# release/build builds the same image with buildah, and checks it.

# This stage runs on the architecture of the builder, and compiles for that of the image.
FROM --platform=$BUILDPLATFORM debian:bookworm-20260918-slim@sha256:3783cc01769c7b2b1b83a5c5ad96c815348e28ed7da68e2e3687004faa906251 AS build
# hadolint ignore=DL3008
RUN dpkg --add-architecture amd64 && dpkg --add-architecture arm64 && apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates cargo-web make \
      crossbuild-essential-amd64 libstd-rust-web-dev:amd64 \
      crossbuild-essential-arm64 libstd-rust-web-dev:arm64 && \
    rm -rf /var/lib/apt/lists/*
# Records in each program which crates it contains, for vulnerability scanners.
RUN cargo install --locked --debug --root /usr/local cargo-auditable@0.7.7

WORKDIR /src
COPY . .
ARG TARGETARCH
# The context has no .git, so the programs learn their revision only from this argument.
ARG REVISION=unknown
# URL of docs/runbooks.md, for the links of the status page.
ARG RUNBOOKS=
ENV CARGO_TARGET_DIR=/target
# The cache may contain files that were compiled from other sources. Cargo compares only the times
# of files, so `touch` makes it compile the packages of this repository again.
RUN --mount=type=cache,target=/root/.cargo --mount=type=cache,target=/target \
    find . -exec touch {} + && \
    cpu=$(dpkg-architecture -a "$TARGETARCH" -q DEB_HOST_GNU_CPU) && \
    export IPAM_REVISION="$REVISION" IPAM_RUNBOOKS="$RUNBOOKS" \
      RUSTFLAGS="-C linker=$cpu-linux-gnu-gcc" && \
    cargo auditable build --locked --profile dist --target "$cpu-unknown-linux-gnu" \
      -p ipam-operator -p ipamctl && \
    install -D -t /out/usr/local/bin \
      "/target/$cpu-unknown-linux-gnu/dist/ipam-operator" \
      "/target/$cpu-unknown-linux-gnu/dist/ipamctl"
# The C library, the certificates, and the records from which vulnerability scanners learn their
# versions.
# hadolint ignore=DL4006
RUN dpkg -L "libc6:$TARGETARCH" "libgcc-s1:$TARGETARCH" | \
      grep -E '/(ld-linux.*|libc|libm|libgcc_s)\.so\.[0-9]$' | xargs cp --parents -t /out && \
    cp --parents /etc/os-release /etc/ssl/certs/ca-certificates.crt /out && \
    install -d /out/var/lib/dpkg && \
    dpkg-query --status "libc6:$TARGETARCH" "libgcc-s1:$TARGETARCH" ca-certificates \
      > /out/var/lib/dpkg/status

FROM scratch
ARG REVISION=unknown
LABEL org.opencontainers.image.title="ipam-operator" \
      org.opencontainers.image.description="Releases leaked IP addresses in Kubernetes clusters that use Calico IPAM." \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.revision="${REVISION}"
COPY --from=build /out/ /
# Numeric, because the kubelet cannot check runAsNonRoot for a user name.
USER 65532:65532
EXPOSE 9094
ENTRYPOINT ["/usr/local/bin/ipam-operator"]
CMD ["run"]
