package logdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"oncelog/internal/vfs"
	"oncelog/protocol"
)

// ErrProperties is returned if meta.properties cannot be parsed or contradicts the node's settings.
var ErrProperties = errors.New("unusable meta.properties")

// Properties is the content of a log directory's meta.properties.
type Properties struct {
	ClusterID   string
	NodeID      int32
	DirectoryID protocol.UUID // zero if the file has none
}

// ReadProperties reads meta.properties.
func ReadProperties(fsys vfs.FS, dir string) (Properties, error) {
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, PropertiesFile), maxMetadataBytes)
	if err != nil {
		return Properties{}, err
	}
	return parseProperties(data)
}

// parseProperties parses version 1 of meta.properties.
func parseProperties(data []byte) (Properties, error) {
	values := javaProperties(data)
	p := Properties{ClusterID: values["cluster.id"]}
	if v := values["version"]; v != "1" {
		return p, fmt.Errorf("version %.20q, only 1 is supported: %w", v, ErrProperties)
	}
	node, err := strconv.ParseInt(values["node.id"], 10, 32)
	if err != nil || node < 0 {
		return p, fmt.Errorf("node.id %.20q: %w", values["node.id"], ErrProperties)
	}
	p.NodeID = int32(node)
	if p.ClusterID == "" {
		return p, fmt.Errorf("no cluster.id: %w", ErrProperties)
	}
	if text, given := values["directory.id"]; given {
		p.DirectoryID, err = protocol.ParseUUID(text)
		if err != nil || reservedDirectoryID(p.DirectoryID) {
			return p, fmt.Errorf("directory.id %.40q: %w", text, ErrProperties)
		}
	}
	return p, nil
}

// WriteProperties creates dir if necessary, and replaces its meta.properties.
func WriteProperties(fsys vfs.FS, dir string, p Properties) error {
	if reservedDirectoryID(p.DirectoryID) {
		return fmt.Errorf("the directory id %s is reserved", p.DirectoryID)
	}
	if err := vfs.MakeDir(fsys, dir); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, PropertiesFile), p.format())
}

func (p Properties) format() []byte {
	return fmt.Appendf(nil, "#\ncluster.id=%s\ndirectory.id=%s\nnode.id=%d\nversion=1\n",
		p.ClusterID, p.DirectoryID, p.NodeID)
}

// reservedDirectoryID reports whether id is one of the first 100, which Kafka reserves.
func reservedDirectoryID(id protocol.UUID) bool {
	return [15]byte(id[:15]) == [15]byte{} && id[15] < 100
}

// ensureProperties reads meta.properties and checks the node ID. It creates the file, or adds a
// directory ID, if that is missing.
func ensureProperties(fsys vfs.FS, dir string, nodeID int32) (Properties, error) {
	name := filepath.Join(dir, PropertiesFile)
	data, err := vfs.ReadFile(fsys, name, maxMetadataBytes)
	if errors.Is(err, fs.ErrNotExist) {
		p := Properties{
			ClusterID: protocol.NewUUID().String(), NodeID: nodeID, DirectoryID: protocol.NewUUID(),
		}
		return p, vfs.WriteFileAtomic(fsys, name, p.format())
	}
	if err != nil {
		return Properties{}, err
	}
	p, err := parseProperties(data)
	switch {
	case err != nil:
		return p, fmt.Errorf("%s: %w", name, err)
	case p.NodeID != nodeID:
		return p, fmt.Errorf("%s: node.id is %d, but the configured node.id is %d: %w",
			name, p.NodeID, nodeID, ErrProperties)
	case p.DirectoryID.IsZero():
		p.DirectoryID = protocol.NewUUID()
		return p, vfs.WriteFileAtomic(fsys, name, p.format())
	}
	return p, nil
}

// javaProperties parses a properties file: `key=value` or `key:value` lines, comments that start
// with # or !, and backslash escapes.
func javaProperties(data []byte) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		var field strings.Builder
		name := ""
		inValue := false
		for i := 0; i < len(line); i++ {
			switch c := line[i]; {
			case c == '\\' && i+1 < len(line):
				i++
				field.WriteByte(line[i])
			case !inValue && (c == '=' || c == ':'):
				name = field.String()
				inValue = true
				field.Reset()
			default:
				field.WriteByte(c)
			}
		}
		if inValue {
			values[strings.TrimSpace(name)] = strings.TrimSpace(field.String())
		}
	}
	return values
}
