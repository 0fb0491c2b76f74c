# Builds franz-go's tests as BUILD/kgo.test.
need go
compile_kgo() {
  go mod init suite
  go get -t "github.com/twmb/franz-go@$1"
  printf 'package suite\n\nimport _ "github.com/twmb/franz-go/pkg/kgo"\n' >suite.go
  go mod tidy
  go test -c -o kgo.test github.com/twmb/franz-go/pkg/kgo
}
build kgo compile_kgo v1.22.6
