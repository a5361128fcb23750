# shellcheck shell=bash disable=SC2154
# Sourced after tools.sh: installs what the key-value server and its tests need.

# need_libevent [PROGRAM]...: what the builds of the example servers need, and these programs as for need_tools.
need_libevent() {
  # need_tools looks for programs, so a missing library is passed under a name that no program has.
  [ -e /usr/include/event2/event.h ] || set -- libevent-dev "$@"
  [ -e /usr/include/sqlite3.h ] || set -- libsqlite3-dev "$@"
  need_tools pkg-config "$@"
}

# need_kv_tools: libevent, pytest, the Redis clients and redis-server. It starts no service.
need_kv_tools() {
  local packages=() modules=$root_dir/build/tools/python redis_py=8.2.1
  /usr/bin/python3 -c 'import pytest, redis' 2>/dev/null || packages+=(python3-pytest python3-redis)
  python3 -c 'import pip' 2>/dev/null || packages+=(python3-pip)
  # The package redis-server only adds a service and a link to redis-check-rdb, which the tests make themselves.
  need_libevent setpriv=util-linux redis-cli=redis-tools "${packages[@]}"
  # The cluster client in Debian 12 cannot follow a failover, not even one of Redis itself. Debian's Python needs
  # async-timeout, although the one that runs pip may not.
  [ -d "$modules/redis-$redis_py.dist-info" ] ||
    PIP_ROOT_USER_ACTION=ignore python3 -m pip install --quiet --disable-pip-version-check --upgrade \
      --target "$modules" "redis==$redis_py" async-timeout==5.0.1 ||
    { echo "Can't install redis-py $redis_py into $modules." >&2; exit 1; }
}

# need_node_clients: ioredis and node-redis. The tests use Node.js 26, which Debian 12 lacks, so npm supplies that too.
need_node_clients() {
  local prefix=$root_dir/build/tools/node packages=(ioredis@6.2.0 redis@6.4.0)
  need_tools node=nodejs npm
  [ "$(node -p 'parseInt(process.versions.node)')" -ge 26 ] || packages+=(node@26)
  [ "$(cat "$prefix/installed" 2>/dev/null)" = "${packages[*]}" ] && return
  npm install --silent --no-audit --no-fund --prefix "$prefix" "${packages[@]}" ||
    { echo "Cannot install ${packages[*]} into $prefix." >&2; exit 1; }
  echo "${packages[*]}" >"$prefix/installed"
}

# need_etcd_tools: etcd and its load generator, for the benchmark and its test.
need_etcd_tools() {
  need_tools h2load=nghttp2-client
  need_unpacked etcd etcd-server
}
