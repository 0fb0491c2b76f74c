package tools

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/kclient"
)

// anyLogDir leaves the choice of a directory to the broker.
const anyLogDir = "any"

// An assignment is the content of a reassignment file.
type assignment struct {
	replicas map[partition][]int32
	dirs     replicaDirs // without anyLogDir
}

// replicaDirs holds log directories by broker and partition.
type replicaDirs map[int32]map[partition]string

func (d replicaDirs) set(broker int32, p partition, dir string) {
	if d[broker] == nil {
		d[broker] = map[partition]string{}
	}
	d[broker][p] = dir
}

func (d replicaDirs) brokers() []int32 { return slices.Sorted(maps.Keys(d)) }

func (a assignment) topics() []string {
	return sortedKeys(kclient.ByTopic(kclient.SortedPartitions(a.replicas)))
}

type assignmentFile struct {
	Version    *int32            `json:"version"`
	Partitions []assignmentEntry `json:"partitions"`
}

// An assignmentEntry has pointers, so that a missing number or a null is not read as 0.
type assignmentEntry struct {
	Topic     string   `json:"topic"`
	Partition *int32   `json:"partition"`
	Replicas  []*int32 `json:"replicas"`
	LogDirs   []string `json:"log_dirs"`
}

func checkFileVersion(version *int32) error {
	if version != nil && *version != 1 {
		return failf("Not supported version field value %d", *version)
	}
	return nil
}

func readAssignment(name string) (assignment, error) {
	var file assignmentFile
	if err := readJSON(name, &file); err != nil {
		return assignment{}, err
	}
	return file.check()
}

func (f assignmentFile) check() (assignment, error) {
	a := assignment{map[partition][]int32{}, replicaDirs{}}
	if err := checkFileVersion(f.Version); err != nil {
		return a, err
	}
	if len(f.Partitions) == 0 {
		return a, failf("Partition reassignment list cannot be empty")
	}
	for i, e := range f.Partitions {
		if e.Topic == "" || e.Partition == nil || e.Replicas == nil ||
			slices.Contains(e.Replicas, nil) {
			return a,
				failf(`Entry %d of "partitions" needs a "topic", a "partition" and the `+
					`numbers of its "replicas"`, i+1)
		}
		p := kclient.PartitionOf(e.Topic, *e.Partition)
		ids := mapSlice(e.Replicas, func(id *int32) int32 { return *id })
		switch twice := duplicates(ids); {
		case e.LogDirs != nil && len(e.LogDirs) != len(ids):
			return a,
				failf("Size of replicas list [%s] is different from size of log dirs list "+
					"[%s] for partition %s",
					strings.ReplaceAll(joinIDs(ids), ",", ", "), strings.Join(e.LogDirs, ", "), p)
		case len(ids) == 0:
			return a, failf("Partition replica list cannot be empty")
		case a.replicas[p] != nil:
			return a,
				failf("Partition reassignment contains duplicate topic partitions: %s", p)
		case twice != nil:
			return a, failf("Partition replica lists may not contain duplicate entries: "+
				"%s contains multiple entries for %s", p, joinIDs(twice))
		}
		a.replicas[p] = ids
		for i, dir := range e.LogDirs {
			if dir != anyLogDir {
				a.dirs.set(ids[i], p, dir)
			}
		}
	}
	return a, nil
}

// String returns a as a reassignment file of one line.
func (a assignment) String() string {
	file := assignmentFile{Version: new(int32(1))}
	for _, p := range kclient.SortedPartitions(a.replicas) {
		e := assignmentEntry{Topic: p.Topic, Partition: &p.Partition}
		for _, id := range a.replicas[p] {
			e.Replicas = append(e.Replicas, &id)
			e.LogDirs = append(e.LogDirs, cmp.Or(a.dirs[id][p], anyLogDir))
		}
		file.Partitions = append(file.Partitions, e)
	}
	text, _ := json.Marshal(file)
	return string(text)
}

// readTopicsToMove returns the topics of a file, sorted.
func readTopicsToMove(name string) (topics []string, err error) {
	var file struct {
		Version *int32
		Topics  []struct{ Topic string }
	}
	if err := readJSON(name, &file); err != nil {
		return nil, err
	}
	for _, t := range file.Topics {
		topics = append(topics, t.Topic)
	}
	slices.Sort(topics)
	if topics == nil || topics[0] == "" {
		err = failf(`%s must list topics as {"topics":[{"topic":"NAME"}]}`, name)
	} else if twice := duplicates(topics); twice != nil {
		err = failf("List of topics to reassign contains duplicate entries: [%s]",
			strings.Join(twice, ", "))
	}
	return topics, cmp.Or(checkFileVersion(file.Version), err)
}

// duplicates returns the values that occur more than once, sorted.
func duplicates[T cmp.Ordered](values []T) (twice []T) {
	values = slices.Sorted(slices.Values(values))
	for i := 1; i < len(values); i++ {
		if values[i] == values[i-1] {
			twice = append(twice, values[i])
		}
	}
	return slices.Compact(twice)
}
