# Compression: every codec and level, written by five clients and by the broker, and read by all
#   five (2 min; builds 2 min once)
# Its parts are java, librdkafka, go, python, rust, broker and forms. Each client reads the output
# of all selected parts.
#
# Every client takes the same arguments:
#   produce BOOTSTRAP TOPIC CODEC LEVEL...
#       writes two batches per level, keyed by level: 100 bytes of the file "value", then all of it
#   consume BOOTSTRAP TOPIC...
#       prints the topic, key and length of each record; the length is -1 if the value is wrong
need python3
python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv
environment() { python3 -m venv . && bin/pip install -q -r "$DIR/requirements.txt"; }
build codecs/python environment "$(cksum <"$DIR/requirements.txt")"; PYTHON=$BUILD/bin/python
if part java; then kafka_jars; compile "$KAFKA_JARS" "$DIR/Client.java"; fi
if part go; then go build -C "$DIR" -o "$OUT/client" || die "could not build the Go client"; fi
if part rust; then
  need cargo cc
  crate() { cp "$DIR/Cargo.toml" "$DIR/client.rs" . && cargo build -q; }
  build codecs/rust crate "$(cat "$DIR/Cargo.toml" "$DIR/client.rs" | cksum)"
  RUST=$BUILD/target/debug/client
fi
broker main
T=codecs-$RUN SIZE=300000

# The value spans several blocks of every codec: text, noise that does not compress, a run, and the
# same text again.
"$PYTHON" - >value <<EOF
import random, sys
random.seed(1)
text = b"".join(b'{"status":"delivered","order":%d}' % random.randrange(9999) for _ in range(1500))
sys.stdout.buffer.write((text + random.randbytes(90000)).ljust($SIZE - len(text)) + text)
EOF

# levels CLIENT CODEC: prints the supported levels. Long negative ranges are sampled.
levels() {
  case $1/$2 in
    rust/*|*/snappy) echo 0;;
    librdkafka/gzip) echo {-1..9};;
    librdkafka/*) echo {-1..12};;
    go/gzip) echo {-2..9};;
    go/lz4) echo 0 1 512 1024 2048 4096 8192 16384 32768 65536 131072;;
    go/zstd) echo {1..4};;
    python/lz4) echo -65536 {-3..16};;
    */gzip) echo -1 {1..9};;
    */lz4) echo {1..17};;
    */zstd) echo -131072 {-7..22};;
  esac
}

# client CLIENT ACTION ARGUMENT...
client() {
  local command
  case $1 in
    java) command=(java $JAVA_FLAGS "$LOG4J" -cp "$CP" Client);;
    go) command=("$OUT/client");;
    rust) command=("$RUST");;
    *) command=("$PYTHON" "$DIR/client.py" "$1");;
  esac
  timeout 300 "${command[@]}" "$2" "$BOOTSTRAP" "${@:3}"
}

# writes CLIENT CODEC: produces, and appends the readers' expected output to the file "written".
writes() {
  local topic=$T-$1-$2 level
  client "$1" produce "$topic" "$2" $(levels "$@")
  for level in $(levels "$@"); do printf "$topic $level %s\n" 100 "$SIZE"; done >>written
}

# reads CLIENT CODEC
reads() {
  grep -e "-$2 " written | sort -s -k1,1 >want
  client "$1" consume $(cut -d' ' -f1 want | uniq) | sort -s -k1,1 | diff want -
}

# forms: the broker accepts the same framings as Apache Kafka, apart from the documented
# differences.
forms() {
  "$PYTHON" "$DIR/forms.py" "$BOOTSTRAP" "$T-forms" | awk '
    NR == FNR { if (!/^#/) { kafka[$1] = $2; ours[$1] = $4; left++ } next }
    $2 == kafka[$1] || $2 == ours[$1] { left--; next }
    { print $1 ": error code " $2 ", want " ours[$1] }
    END { exit left != 0 }' "$SUITES/../../protocol/testdata/kafka-4.4-forms.txt" -
}

client librdkafka create "$T"-{java,librdkafka,go,python,rust,broker}-{gzip,snappy,lz4,zstd} \
  "$T-forms" || die "could not create topics"
for codec in gzip snappy lz4 zstd; do
  for c in java librdkafka go python rust broker; do
    ! part $c || step $c/writes_$codec writes $c $codec
  done
  for c in java librdkafka go python rust; do
    ! part $c || step $c/reads_$codec reads $c $codec
  done
done
! part forms || step forms/produce forms
