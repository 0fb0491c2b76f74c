package differential

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// names translates between a script's symbolic names and wire values. It prefixes each %name with a
// random tag to isolate scripts and runs. It names broker-generated values on first sight.
type names struct {
	tag     string
	host    string
	port    int32
	cluster string
	now     time.Time // start of the script

	byName   map[string]string // $P1, $U1, $S1, #%topic -> value
	byValue  map[string]string // kind and value -> name
	literals map[string]bool   // producer and session ids that the script sent as literals
	counts   map[byte]int      // names assigned so far, by kind
}

// The kinds of broker-generated values.
const (
	kindProducer = 'P'
	kindSession  = 'S'
	kindUUID     = 'U'
	kindToken    = 'T'
	kindHMAC     = 'H'
	kindTopic    = '#'
)

func newNames() *names {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	tag := []byte("d......-")
	for i := 1; i < 7; i++ {
		tag[i] = letters[rand.IntN(len(letters))]
	}
	return &names{
		tag: string(tag), now: time.Now(),
		byName: map[string]string{}, byValue: map[string]string{}, literals: map[string]bool{},
		counts: map[byte]int{},
	}
}

// clone returns an independent copy, for one loop iteration or retry.
func (n *names) clone() *names {
	c := *n
	c.byName = maps.Clone(n.byName)
	c.byValue = maps.Clone(n.byValue)
	c.literals = maps.Clone(n.literals)
	c.counts = maps.Clone(n.counts)
	return &c
}

var generatedRef = regexp.MustCompile(`\$[PSUTH]\d+`)

// wire replaces the symbolic names in s with their wire values.
func (n *names) wire(s string) (string, error) {
	var missing error
	s = strings.ReplaceAll(s, "%", n.tag)
	s = generatedRef.ReplaceAllStringFunc(s, func(ref string) string {
		v, ok := n.byName[ref]
		if !ok {
			missing = fmt.Errorf("%s has not been seen", ref)
		}
		return v
	})
	return s, missing
}

var (
	uuidText = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)
	idText   = regexp.MustCompile(`[A-Za-z0-9_-]{22}`)
	timeText = regexp.MustCompile(`\b1[0-9]{12}\b`)
	farText  = regexp.MustCompile(`-922337[0-9]{13}\b`) // now minus math.MaxInt64
)

// symbolic replaces the wire values in s with their symbolic names.
func (n *names) symbolic(s string) string {
	s = strings.ReplaceAll(s, n.tag, "%")
	if n.cluster != "" {
		s = strings.ReplaceAll(s, n.cluster, "$cluster")
	}
	s = uuidText.ReplaceAllStringFunc(s, func(u string) string { return n.name(kindUUID, u) })
	s = idText.ReplaceAllStringFunc(s, func(u string) string {
		id, err := base64.RawURLEncoding.DecodeString(u)
		if err == nil && n.byValue[string(kindTopic)+string(id)] != "" {
			return n.topicID([16]byte(id))
		}
		return u
	})
	s = strings.ReplaceAll(s, n.host+":"+strconv.Itoa(int(n.port)), "$host:$port")
	s = timeText.ReplaceAllStringFunc(s, func(t string) string {
		v, _ := strconv.ParseInt(t, 10, 64)
		if text, ok := n.time(v); ok {
			return text
		}
		return t
	})
	return farText.ReplaceAllString(s, "now-max")
}

// time formats a timestamp relative to now, in minutes. Less than ten minutes counts as "now". It
// returns false if the timestamp is more than a day ago or eight days ahead.
func (n *names) time(ms int64) (string, bool) {
	d := time.UnixMilli(ms).Sub(n.now).Round(time.Minute)
	switch {
	case d < -24*time.Hour || d > 8*24*time.Hour:
		return "", false
	case -10*time.Minute < d && d < 10*time.Minute:
		return "now", true
	}
	return fmt.Sprintf("now%+dm", int(d.Minutes())), true
}

// name returns the name of a broker-generated value, and assigns one if needed.
func (n *names) name(kind byte, value string) string {
	key := string(kind) + value
	if name, ok := n.byValue[key]; ok {
		return name
	}
	n.counts[kind]++
	name := fmt.Sprintf("$%c%d", kind, n.counts[kind])
	n.byValue[key] = name
	n.byName[name] = value
	return name
}

// number formats a producer or session id.
func (n *names) number(kind byte, v int64) string {
	text := strconv.FormatInt(v, 10)
	if v < 0 || kind == kindSession && v == 0 || n.literals[string(kind)+text] {
		return text
	}
	return n.name(kind, text)
}

// learn records the id of a topic.
func (n *names) learn(topic string, id [16]byte) {
	if topic == "" || id == [16]byte{} || n.byValue[string(kindTopic)+string(id[:])] != "" {
		return
	}
	base := "#" + strings.ReplaceAll(topic, n.tag, "%")
	name := base
	for i := 2; n.byName[name] != ""; i++ {
		name = fmt.Sprintf("%s~%d", base, i)
	}
	n.byName[name] = string(id[:])
	n.byValue[string(kindTopic)+string(id[:])] = name
}

// topicID formats a topic id.
func (n *names) topicID(id [16]byte) string {
	if name := n.byValue[string(kindTopic)+string(id[:])]; name != "" {
		return name
	}
	if [12]byte(id[:12]) == [12]byte{0: 0xee} {
		return fmt.Sprintf("#%d", id[15])
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// id resolves a reference such as #%topic or #1 to a topic id.
func (n *names) id(ref string) [16]byte {
	if v, err := strconv.Atoi(ref[1:]); err == nil {
		return [16]byte{0: 0xee, 15: byte(v)}
	}
	if v, ok := n.byName[ref]; ok {
		return [16]byte([]byte(v))
	}
	sum := sha256.Sum256([]byte(ref + n.tag))
	id := [16]byte(sum[:16])
	id[0] &= 0x7f
	n.byName[ref] = string(id[:])
	n.byValue[string(kindTopic)+string(id[:])] = ref
	return id
}
