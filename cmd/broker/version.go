package main

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/tools"
)

// version is the release number, with -dev while that release is in development. It matches the
// first entry of CHANGELOG.md. packaging/lib.sh reads this line.
var version = "v0.6.0-dev"

// commit is set by packaging/build. Other builds take it from the build information.
var commit string

// dataFormat is the newest data directory format; see docs/compatibility.md.
const dataFormat = 10

var versionCommand = command{
	name:    "version",
	summary: "print version, commit, Go release and formats",
	setup: func(p *process, fs *flag.FlagSet) func([]string) int {
		asJSON := jsonFlag(fs)
		return func([]string) int {
			v, revision := buildVersion()
			if *asJSON {
				return p.exit(p.printJSON(map[string]any{
					"version": v, "revision": revision, "go": runtime.Version(),
					"dataFormat": dataFormat, "kafka": tools.KafkaVersion,
				}))
			}
			fmt.Fprintf(p.stdout, "%s formats: data %d, record batch 2, Kafka %s\n",
				versionLine(), dataFormat, tools.KafkaVersion)
			return 0
		}
	},
}

// versionLine returns the output of --version.
func versionLine() string {
	v, revision := buildVersion()
	if revision != "" {
		v += " (" + revision + ")"
	}
	return fmt.Sprintf("oncelog %s %s %s/%s", v, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// buildVersion returns the version and the source revision. The revision is "" if unknown. A
// development version ends with the revision, so that doctor can tell two such builds apart.
func buildVersion() (v, revision string) {
	v = version
	revision = commit[:min(len(commit), 12)]
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch {
			case s.Key == "vcs.revision":
				revision = s.Value[:min(len(s.Value), 12)]
			case s.Key == "vcs.modified" && s.Value == "true":
				revision += " with changes"
			}
		}
	}
	if strings.HasSuffix(v, "-dev") && len(revision) >= 7 {
		v += "+" + revision[:7]
	}
	return v, revision
}

// buildInfo returns a metric whose labels identify the build.
func buildInfo() prometheus.Collector {
	v, revision := buildVersion()
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "oncelog_build_info",
		Help: "Always 1; the labels identify the broker's build.",
		ConstLabels: prometheus.Labels{
			"version": v, "revision": revision, "goversion": runtime.Version(),
		},
	})
	g.Set(1)
	return g
}
