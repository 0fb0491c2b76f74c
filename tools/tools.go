package tools

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"oncelog/internal/kclient"
	"oncelog/internal/prose"
	"oncelog/survey"
)

// KafkaVersion is the Kafka release that the tools imitate. Scripts use it to choose options.
const KafkaVersion = kclient.KafkaVersion

// MetadataVersion is the name of that release's highest metadata.version.
const MetadataVersion = "4.4-IV2"

type tool struct {
	name    string
	help    string
	maxArgs int // maximum number of positional arguments
	run     func(context.Context, *command) error
}

var allTools = []tool{
	{"kafka-topics", topicsHelp, 0, runTopics},
	{"kafka-broker-api-versions", apiVersionsHelp, 0, runAPIVersions},
	{"kafka-cluster", clusterHelp, 1, runCluster},
	{"kafka-metadata-quorum", quorumHelp, 1, runQuorum},
	{"kafka-features", featuresHelp, 1, runFeatures},
	{"kafka-leader-election", electionHelp, 0, runElection},
	{"kafka-reassign-partitions", reassignHelp, 0, runReassign},
	{"kafka-consumer-groups", groupsHelp, 0, runGroups},
	{"kafka-groups", allGroupsHelp, 0, runAllGroups},
	{"kafka-share-groups", shareGroupsHelp, 0, runShareGroups},
	{"kafka-streams-groups", streamsGroupsHelp, 0, runStreamsGroups},
	{"kafka-configs", configsHelp, 0, runConfigs},
	{"kafka-console-producer", producerHelp, 0, runProducer},
	{"kafka-console-consumer", consumerHelp, 0, runConsumer},
	{"kafka-console-share-consumer", shareConsumerHelp, 0, runShareConsumer},
	{"kafka-get-offsets", getOffsetsHelp, 0, runGetOffsets},
	{"kafka-acls", aclsHelp, 0, runACLs},
	{"kafka-delegation-tokens", tokensHelp, 0, runTokens},
	{"cub", readyHelp, 3, runReady},
	{"ub", readyHelp, 3, runReady},
}

const commonHelp = `
Common options:
  -b, --bootstrap-server LIST    the brokers, as HOST:PORT, comma-separated
  --profile NAME                 a connection that "oncelog profile" remembers
  --command-config FILE          client properties
  --version                      print the Kafka version that the tool follows
  -h, --help                     print this help
`

// Names returns the names of the tools, without ".sh".
func Names() []string {
	return mapSlice(allTools, func(t tool) string { return t.name })
}

// Run runs the named tool until it is done or ctx ends, and returns its exit code. A Read of stdin
// that blocks may outlast the call.
func Run(
	ctx context.Context, name string, args []string, stdin io.Reader, stdout, stderr io.Writer,
) int {
	return Runner{}.Run(ctx, name, args, stdin, stdout, stderr)
}

// A Runner runs tools that may leave out --bootstrap-server.
type Runner struct {
	// Connection returns the client properties of a profile, or the default ones if profile is "".
	// They are nil if there are none.
	Connection func(profile string) (map[string]string, error)
}

// Run is like the function [Run].
func (r Runner) Run(
	ctx context.Context, name string, args []string, stdin io.Reader, stdout, stderr io.Writer,
) int {
	i := slices.IndexFunc(allTools, func(t tool) bool { return t.name == name })
	if i < 0 {
		fmt.Fprintf(stderr, "unknown tool %q\n", name)
		return 1
	}
	c := &command{
		stdin: stdin, stdout: bufio.NewWriterSize(prose.Guard(stdout), 64<<10),
		stderr: prose.Guard(stderr), terminal: prose.IsTerminal(stdout),
		interactive: isDevice(stdin) && isDevice(prose.Unguard(stdout)),
	}
	if strings.HasPrefix(name, "kafka-") { // The other tools are health checks.
		c.connection = r.Connection
	}
	err := c.run(ctx, allTools[i], args)
	if c.Client != nil {
		c.Close()
	}
	err = cmp.Or(err, c.stdout.Flush())
	switch {
	case err == nil:
		return 0
	case errors.Is(err, context.Canceled):
		return 130 // as a shell reports an interrupt
	case kclient.IsUsage(err):
		c.notef("%v\nSee %s --help.", err, name)
	case !errors.Is(err, errReported):
		c.notef("%s", withException(err))
	}
	return 1
}

// command is one run of a tool.
type command struct {
	options
	*kclient.Client // nil before connect
	stdin           io.Reader
	stdout          *bufio.Writer

	connection func(profile string) (map[string]string, error) // may be nil

	stderrMu sync.Mutex
	stderr   io.Writer

	terminal    bool // output is a terminal; elsewhere names are printed as they are, as by Kafka
	interactive bool // input and output are a terminal
}

func isDevice(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

func (c *command) run(ctx context.Context, t tool, args []string) (err error) {
	if len(args) == 0 && (t.help != apiVersionsHelp || c.connection == nil) {
		fmt.Fprint(c.stderr, t.help)
		return errReported
	}
	c.options, err = parseOptions(t.help, args)
	switch {
	case err != nil:
		return err
	case c.has("help") || len(args) > 0 && args[0] == "help":
		c.stdout.WriteString(t.help)
		return nil
	case c.has("version"):
		c.printf("%s\n", KafkaVersion)
		return nil
	case len(c.args) > t.maxArgs && t.maxArgs > 0:
		return usagef("unrecognized command: '%s'", strings.Join(c.args, " "))
	case len(c.args) > t.maxArgs:
		// Kafka's tools ignore stray arguments, so working scripts may contain them.
		c.notef("Warning: these arguments belong to no option and have no effect: %q", c.args)
	}
	return t.run(ctx, c)
}

// printf writes to standard output. Write errors are sticky, and Run reports them.
func (c *command) printf(format string, args ...any) {
	c.stdout.WriteString(c.sprintf(format, args...))
}

// sprintf formats text for standard output. On a terminal an operand cannot begin a new line.
func (c *command) sprintf(format string, args ...any) string {
	if c.terminal {
		return prose.Sprintf(format, args...)
	}
	return fmt.Sprintf(format, args...)
}

// notef writes a line to standard error, after everything printed so far.
func (c *command) notef(format string, args ...any) {
	_ = c.stdout.Flush()
	c.warnf(format, args...)
}

// warnf is like notef, but does not flush standard output, so any goroutine may call it.
func (c *command) warnf(format string, args ...any) {
	c.stderrMu.Lock()
	defer c.stderrMu.Unlock()
	if prose.IsTerminal(c.stderr) {
		fmt.Fprintln(c.stderr, prose.Sprintf(format, args...))
	} else {
		fmt.Fprintf(c.stderr, format+"\n", args...)
	}
}

func mapSlice[T, U any](in []T, f func(T) U) []U {
	out := make([]U, len(in))
	for i, v := range in {
		out[i] = f(v)
	}
	return out
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func partitionsIn(topic string, indexes []int32) []partition {
	return mapSlice(indexes, func(i int32) partition { return kclient.PartitionOf(topic, i) })
}

type partition = survey.TopicPartition
