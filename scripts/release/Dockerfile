# Builds an image from a release archive, for those who want their own base image or additions. Run this in the
# directory of the release:
#
#   docker build --tag etcd-ts/etcd .
#
# The base image must have glibc 2.28 or later, libstdc++ and /bin/sh.
ARG BASE=debian:trixie-slim

FROM $BASE AS archive
ARG TARGETARCH
ADD etcd-v*-linux-$TARGETARCH.tar.gz /archive/
# One program provides all commands, according to the name under which it is run.
RUN mkdir -p /image/usr/local/bin /image/usr/share/doc/etcd-ts /image/var/etcd /image/var/lib/etcd \
 && chmod 1777 /image/var/etcd /image/var/lib/etcd \
 && cd /archive/etcd-v* \
 && mv etcd /image/usr/local/bin/ \
 && for name in etcdctl etcdutl etcd-bench; do ln -s etcd /image/usr/local/bin/$name; done \
 && mv LICENSE NOTICE THIRD-PARTY-LICENSES.txt sbom.cdx.json /image/usr/share/doc/etcd-ts/

FROM $BASE
RUN test -e /etc/ssl/certs/ca-certificates.crt \
 || { apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*; }
COPY --from=archive /image/ /
WORKDIR /var/lib/etcd/
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
