# Installs the client named by the argument in BUILD.
need node npm
modules() { cp "$DIR/$1.json" package.json && npm install --no-audit --no-fund --loglevel=error; }
if [ "$1" = confluent ]; then
  need c++ make python3 zlib.h openssl/ssl.h zstd.h sasl/sasl.h curl/curl.h
  export CKJS_LINKING=dynamic # against the system's libraries, nothing prebuilt
  build node-confluent modules confluent
else
  build node modules package
fi
