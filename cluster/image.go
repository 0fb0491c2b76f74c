package cluster

import (
	"iter"
	"slices"
	"strings"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/security"
)

// Image is the cluster's metadata as of one raft index. The image and everything that its methods
// return are immutable, so readers may retain them. Images share unchanged data.
type Image struct {
	ClusterID    string // "" until the cluster has been formatted by its first leader
	ControllerID int32  // id of the active controller, or -1 if unknown
	Index        int64  // raft index of the last entry that is part of the image

	topics     *iradix.Tree // name -> *Topic
	ids        *iradix.Tree // topic id -> *Topic
	collisions *iradix.Tree // collisionKey -> topic name
	configs    *iradix.Tree // resource kind and name -> map[string]string

	quotas      *iradix.Tree // entity -> *ClientQuota
	credentials *iradix.Tree // user name -> *ScramUser
	tokens      *iradix.Tree // id -> *DelegationToken
	acls        *security.ACLSet
	aclsByID    *iradix.Tree // id -> security.ACL

	brokers        []*Broker // sorted by ID
	level          int16     // see level.go
	intentions     intentions
	mirror         Mirror
	bucket         Bucket
	restores       restores
	deletions      deletions
	security       *Security // may be nil
	overlaps       overlaps
	settings       sharedSettings
	remote         *iradix.Tree // topic id and partition -> *RemoteLog
	features       map[string]int16
	disabled       []string // sorted names of the features that were set to level 0
	nextProducerID int64    // first id of the next block to allocate
	partitions     int      // sum over all topics

	history history
}

// Topic is a topic and its partitions; Partitions[i] is partition i.
type Topic struct {
	Name       string
	ID         [16]byte
	Internal   bool // see IsInternal
	Partitions []Partition
}

// any reports whether a partition of t satisfies match.
func (t *Topic) any(match func(*Partition) bool) bool {
	for i := range t.Partitions {
		if match(&t.Partitions[i]) {
			return true
		}
	}
	return false
}

// Partition is the controller's view of one partition.
type Partition struct {
	Leader         int32 // -1 if there is none
	LeaderEpoch    int32 // increases with each leader change, and when a replica is given up
	PartitionEpoch int32 // increases with each change of any field
	Replicas       []int32
	ISR            []int32
	Directories    [][16]byte // log directory id of each replica; zero if unassigned

	// ELR lists the eligible leader replicas (KIP-966). They left the ISR while it was smaller than
	// min.insync.replicas, which stops the high watermark, so they hold every committed record.
	ELR []int32
	// LastKnownELR lists the replicas that an unclean stop has taken out of the ISR or the ELR,
	// latest first. It is cleared with the ELR. Once both of those are empty, the longest log is
	// elected, and the election waits for these replicas.
	LastKnownELR []int32
	Adding       []int32 // replicas that a reassignment adds
	Removing     []int32 // replicas that a reassignment removes
	Recovering   bool    // the leader was elected uncleanly and has not yet reported its recovery
}

// Broker is a registered broker.
type Broker struct {
	ID          int32
	Epoch       int64 // raft index of its registration
	Incarnation [16]byte
	Endpoints   []Endpoint
	Rack        *string
	Fenced      bool
	LogDirs     [][16]byte
	Cordoned    [][16]byte // the log directories that get no new replicas

	// InControlledShutdown means that the broker is about to stop, so it neither joins an ISR nor
	// gets elected.
	InControlledShutdown bool
}

// Endpoint is an advertised listener of a broker. Host and Port are zero if the listener is not
// advertised.
type Endpoint struct {
	Name     string // listener name
	Host     string
	Port     int32
	Protocol string // security protocol: PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL
}

// recentChanges is the minimum number of changes that an image retains. A reader that falls further
// behind must compare entire images.
const recentChanges = 1024

// change lists the topics and configs that one entry modified. It is immutable once it is part of a
// history.
type change struct {
	from    int64 // index of the previous image
	topics  []string
	configs []Resource
	earlier *change
}

// history holds the latest changes in two linked lists, which successive images share. When the
// newer list is full, it replaces the older one.
type history struct {
	newer, older *change
	length       int // of newer
}

func (h history) with(c *change) history {
	if h.length == recentChanges {
		h = history{older: h.newer}
	}
	c.earlier = h.newer
	return history{c, h.older, h.length + 1}
}

// since returns the changes after the image with the given index, newest first, or nil.
func (h history) since(index int64) (changes []*change) {
	for _, c := range []*change{h.newer, h.older} {
		for ; c != nil; c = c.earlier {
			changes = append(changes, c)
			if c.from == index {
				return changes
			}
		}
	}
	return nil
}

// Resource identifies an entity that has dynamic configs, such as a topic or a broker.
type Resource struct {
	Kind kmsg.ConfigResourceType
	Name string
}

// Delta lists the changes between two images in order. Names may repeat.
type Delta struct {
	Topics  []string   // created, changed or deleted
	Configs []Resource // excludes configs that were deleted with their topic
}

// Since returns the changes from old to im. ok is false if im no longer retains all of them.
func (im *Image) Since(old *Image) (d Delta, ok bool) {
	if old.Index == im.Index {
		return d, true
	}
	changes := im.history.since(old.Index)
	for _, c := range slices.Backward(changes) {
		d.Topics = append(d.Topics, c.topics...)
		d.Configs = append(d.Configs, c.configs...)
	}
	return d, changes != nil
}

// Topic returns the topic with the given name, or nil.
func (im *Image) Topic(name string) *Topic {
	return treeValue[*Topic](im.topics, []byte(name))
}

// TopicByID returns the topic with the given id, or nil.
func (im *Image) TopicByID(id [16]byte) *Topic {
	return treeValue[*Topic](im.ids, id[:])
}

// Topics yields all topics, sorted by name.
func (im *Image) Topics() iter.Seq[*Topic] {
	return treeValues[*Topic](im.topics.Root())
}

// NumTopics returns the number of topics.
func (im *Image) NumTopics() int { return im.topics.Len() }

// NumPartitions returns the total number of partitions.
func (im *Image) NumPartitions() int { return im.partitions }

// Broker returns the registered broker with the given id, or nil.
func (im *Image) Broker(id int32) *Broker {
	for _, b := range im.brokers {
		if b.ID == id {
			return b
		}
	}
	return nil
}

// Brokers returns all registered brokers, including fenced ones, sorted by id.
func (im *Image) Brokers() []*Broker { return im.brokers }

// Config returns the dynamic configs of a topic, broker, group or client metrics subscription, or
// nil if it has none. A broker's name is its id, or "" for the cluster-wide default. The caller
// must not modify the map.
func (im *Image) Config(kind kmsg.ConfigResourceType, name string) map[string]string {
	return treeValue[map[string]string](im.configs, configKey(kind, name))
}

// BrokerConfig returns static with the dynamic configs of broker id applied.
func (im *Image) BrokerConfig(static *config.Broker, id int32) *config.Broker {
	cluster := im.Config(kmsg.ConfigResourceTypeBroker, "")
	broker := im.Config(kmsg.ConfigResourceTypeBroker, brokerName(id))
	if len(cluster) == 0 && len(broker) == 0 {
		return static
	}
	return static.WithDynamic(cluster, broker)
}

// ConfigNames yields the sorted names of the resources of one kind that have dynamic configs.
func (im *Image) ConfigNames(kind kmsg.ConfigResourceType) iter.Seq[string] {
	return func(yield func(string) bool) {
		it := im.configs.Root().Iterator()
		it.SeekPrefix([]byte{byte(kind)})
		for k, _, ok := it.Next(); ok; k, _, ok = it.Next() {
			if !yield(string(k[1:])) {
				return
			}
		}
	}
}

// Features returns the finalized levels of features. The map must not be changed.
func (im *Image) Features() map[string]int16 { return im.features }

// collision returns an existing topic that would have the same metric names as name, or "".
func (im *Image) collision(name string) string {
	if collisionKey(name) == nil {
		return ""
	}
	it := im.collisions.Root().Iterator()
	it.SeekPrefix(collisionPrefix(name))
	if _, v, ok := it.Next(); ok {
		return v.(string)
	}
	return ""
}

// collisionKey returns a topic's key in the collisions tree: the name with '.' replaced by '_', as
// in metric names, then a zero byte and the original name. Two topics collide if their keys are
// equal up to the zero byte. A name without '.' or '_' cannot collide and has a nil key.
func collisionKey(name string) []byte {
	if !strings.ContainsAny(name, "._") {
		return nil
	}
	return append(collisionPrefix(name), name...)
}

func collisionPrefix(name string) []byte {
	return append([]byte(strings.ReplaceAll(name, ".", "_")), 0)
}

func configKey(kind kmsg.ConfigResourceType, name string) []byte {
	return append(append(make([]byte, 0, 1+len(name)), byte(kind)), name...)
}

func emptyImage() *Image {
	return &Image{
		ControllerID: -1,
		topics:       iradix.New(),
		ids:          iradix.New(),
		collisions:   iradix.New(),
		configs:      iradix.New(),
		quotas:       iradix.New(),
		credentials:  iradix.New(),
		tokens:       iradix.New(),
		aclsByID:     iradix.New(),
		remote:       iradix.New(),
		deletions:    deletions{iradix.New(), iradix.New(), iradix.New()},
		acls:         new(security.ACLSet),
		features:     map[string]int16{},
	}
}

// treeValue returns the value of key, or the zero value.
func treeValue[T any](tree *iradix.Tree, key []byte) T {
	v, _ := tree.Get(key)
	value, _ := v.(T)
	return value
}

// treeValues yields the values of a tree in key order.
func treeValues[T any](root *iradix.Node) iter.Seq[T] {
	return func(yield func(T) bool) {
		it := root.Iterator()
		for _, v, ok := it.Next(); ok; _, v, ok = it.Next() {
			if !yield(v.(T)) {
				return
			}
		}
	}
}
