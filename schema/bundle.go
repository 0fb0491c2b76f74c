package schema

import (
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// The kinds of a document, as a registry names them. The kind of a file is "", because it is
// detected from the content.
const (
	avroKind  = "AVRO"
	protoKind = "PROTOBUF"
	jsonKind  = "JSON"
)

type digest [sha256.Size]byte

// A document is a schema as it was received. Only a decoder process parses it.
type document struct {
	Name, Kind string
	Data       []byte
	Digest     digest // of the other fields
}

func newDocument(name, kind string, data []byte) document {
	return document{name, kind, data, sha256.Sum256(fmt.Appendf(nil, "%q %q %s", name, kind, data))}
}

// A bundle is a schema, followed by those that it may use. An empty one stands for Protobuf
// without a schema.
type bundle struct {
	documents []document
	digest    digest

	// exceeded is set if compiling has killed a decoder, so that each page does not try it again.
	exceeded atomic.Pointer[limitError]
	local    func() *compiled // for a library without decoder processes
}

func newBundle(documents ...document) *bundle {
	b := &bundle{documents: documents}
	hash := sha256.New()
	for _, d := range documents {
		hash.Write(d.Digest[:])
	}
	b.digest = digest(hash.Sum(nil))
	b.local = sync.OnceValue(func() *compiled { return compile(documents, map[digest]*parsed{}) })
	return b
}

var schemaless = newBundle()

// A summary is the result of compiling a bundle.
type summary struct {
	Avro     bool
	Provides []string // the names of Avro types, or the paths of Protobuf files
	Needs    []string // the imports that the bundle uses and lacks
	Messages []string // the full names of the first document's Protobuf messages
	Problem  string
}

// A framing is the way in which a key or value names its schema.
type framing int

const (
	unframed  framing = iota // the user has chosen the schema; a frame is skipped
	inPayload                // the data follows a schema id
	inHeader                 // a header has the schema id
)

// A job converts one key or value with a bundle.
type job struct {
	Encode  bool
	Data    []byte // JSON if Encode
	Limit   int    // of the decoded text
	Framing framing
	Message string // if the user has chosen it
	Indexes []byte // what follows the schema id in a header
}

// An outcome is the result of a job.
type outcome struct {
	Data    []byte // JSON unless the job encodes
	Format  string
	Message string // the type that the indexes selected
	Problem string
}

// A limitError reports that a decoder process was ended.
type limitError struct {
	reason string // memory, time or crash
	text   string
	at     time.Time
}

func (e *limitError) Error() string { return e.text }
