package report

import (
	"regexp"
	"strings"
	"time"
)

// KindNode describes the process of a broker or a controller as [Node]. Unlike [KindHost] it
// measures nothing. The name is "" or [WithSettings]. v0.5.0 lacks this report.
const KindNode Kind = "node"

// WithSettings asks [KindNode] for the settings too, which needs DESCRIBE_CONFIGS on the cluster.
const WithSettings = "settings"

// A Node describes the process of a node.
type Node struct {
	Version   string         `json:"version"`
	HostName  string         `json:"hostName"`
	Started   time.Time      `json:"started,omitzero"`
	Listeners []HostListener `json:"listeners,omitempty"` // without Internal and Resolves
	// Settings are those that are set or have an effect. They include Oncelog's own, which
	// DescribeConfigs omits.
	Settings []NodeSetting `json:"settings,omitempty"`
}

// The sources of a [NodeSetting], from the highest precedence to the lowest.
const (
	SourceNode    = "node"    // set for this node while it runs
	SourceCluster = "cluster" // set for all nodes while they run
	SourceStartup = "startup" // the file, the environment or the command line
	SourceDefault = "default"
)

// A NodeSetting is the effective value of one setting.
type NodeSetting struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Secret bool   `json:"secret,omitempty"` // Value is empty, whether or not it is set
	Source string `json:"source"`
	// Origin is the file and line or the variable of a SourceStartup, if that is known.
	Origin  string `json:"origin,omitempty"`
	Ignored bool   `json:"ignored,omitempty"` // it is accepted only for compatibility
	Doc     string `json:"doc,omitempty"`
}

// SourceOf returns the source of a [NodeSetting] for a ConfigSource of Kafka's protocol.
func SourceOf(configSource int8) string {
	switch configSource {
	case 2:
		return SourceNode
	case 3:
		return SourceCluster
	case 4:
		return SourceStartup
	}
	return SourceDefault
}

var (
	urlLogin = regexp.MustCompile(`://\S*@`)
	urlQuery = regexp.MustCompile(`(?i)^(https?://[^?]*\?).+`)
)

// Concealed returns s without its secrets. A setting that is not meant for a secret may still hold
// one: a private key in place of its file's name, or a login or a token in a URL.
func (s NodeSetting) Concealed() NodeSetting {
	if s.Secret || strings.Contains(s.Value, "PRIVATE KEY") {
		s.Secret = true
		s.Value = ""
	}
	s.Value = urlLogin.ReplaceAllString(s.Value, "://[hidden]@")
	s.Value = urlQuery.ReplaceAllString(s.Value, "${1}[hidden]")
	return s
}
