# Builds librdkafka and its tests, and sets TESTS to their directory.
need npm make cc c++ perl zlib.h openssl/ssl.h zstd.h lz4.h sasl/sasl.h rapidjson/document.h
compile_librdkafka() { # the npm package carries librdkafka and its tests
  npm pack --silent "@confluentinc/kafka-javascript@$1"
  tar xf ./*.tgz package/deps/librdkafka; rm ./*.tgz
  cd package/deps/librdkafka
  # The tests create topics with three replicas, but there may be fewer brokers.
  local edit='s/(void test_admin_create_topic\(.*?\n)(        newt\[0\] =\n)/'
  edit+='$1replication_factor = RD_MIN(replication_factor, atoi(getenv("REPLICAS")));\n$2/s'
  perl -0pi -e "$edit" tests/test.c
  grep -q REPLICAS tests/test.c
  # Test 0081 deletes groups after 6 s, which races with the session timeout of their members.
  perl -0pi -e 's/rd_sleep\(6\)/rd_sleep(7)/' tests/0081-admin.c
  grep -qF 'rd_sleep(7)' tests/0081-admin.c
  ./configure --disable-curl
  make -j2 libs
  make -j2 -C tests build
}
build librdkafka compile_librdkafka 1.10.1
export REPLICAS TESTS=$BUILD/package/deps/librdkafka/tests
