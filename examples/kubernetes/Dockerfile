# The image of the example service. docs/kubernetes.md has the steps.
# The build context must contain the package of mako-raft, as mako-raft.deb.

ARG BASE=debian:bookworm-slim

FROM ${BASE} AS runtime
COPY mako-raft.deb /tmp/
# curl is for the container that labels the leader.
RUN apt-get update \
 && apt-get install -y --no-install-recommends /tmp/mako-raft.deb curl \
 && rm -rf /tmp/mako-raft.deb /var/lib/apt/lists/*

# Build your own host here instead.
FROM runtime AS build
RUN apt-get update \
 && apt-get install -y --no-install-recommends g++ pkg-config \
 && c++ -std=c++17 -O2 -o /mako-raft-service /usr/share/mako-raft/examples/service.cc \
      $(pkg-config --cflags --libs mako-raft)

FROM runtime
COPY --from=build /mako-raft-service /usr/local/bin/
USER 10001:10001
ENTRYPOINT ["mako-raft-service"]
