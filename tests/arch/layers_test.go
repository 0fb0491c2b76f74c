package arch

import (
	"bytes"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layerTable lists the packages of this module that each package may import. An indented line
// continues the previous one. A commit that changes the table explains why.
const layerTable = `
cmd/broker         -> schema internal/prose explain internal/recordline server inspect console tools
                      config protocol internal/spelling internal/vfs security security/ cluster
                      survey protocol/report doctor doctor/host faults internal/enroll
                      internal/outbox internal/bucket internal/objstore internal/sleep
                      internal/units internal/credentials internal/shared internal/refusal
                      internal/admin/rolling internal/objstore/s3 internal/kubernetes
                      internal/setting internal/admin/apply internal/declare internal/pod
server             -> activity budget
                      network telemetry txncoordinator groupcoordinator coordinator cluster
                      cluster/quorum partition logdir config protocol internal/fetch
                      internal/loglevel internal/vfs security security/ quota replication
                      membership peer reconcile server/internal/ sharecoordinator sharepartition
                      protocol/report tracing doctor/host faults internal/prose internal/enroll
                      internal/bucket internal/objstore internal/refusal internal/credentials
                      internal/shared
server/internal/dataapi  -> server/internal/handler server/internal/txnapi network partition budget
                      cluster quota security/access protocol protocol/report internal/fetch
                      internal/vfs replication
server/internal/txnapi   -> server/internal/handler network txncoordinator coordinator partition
                      cluster security config controlmarkers protocol protocol/report internal/clock
server/internal/adminapi -> server/internal/handler network cluster membership reconcile activity
                      budget telemetry doctor/host security config protocol protocol/report
                      internal/loglevel server/internal/control
server/internal/groupapi -> server/internal/handler network groupcoordinator coordinator cluster
                      groupcoordinator/streamstopology sharecoordinator protocol/report security
                      config
server/internal/shareapi -> server/internal/handler network sharecoordinator sharepartition
                      partition cluster quota security config protocol internal/flex
server/internal/handler  -> network coordinator txncoordinator groupcoordinator sharecoordinator
                      partition cluster peer quota security security/access config protocol
                      internal/clock server/internal/container replication membership internal/sleep
server/internal/control -> server/internal/handler network cluster membership security/access
                      protocol/report
server/internal/mirror   -> server/internal/handler network cluster partition controlmarkers config
                      protocol protocol/report security internal/prose internal/sleep
                      server/internal/control internal/connection internal/request coordinator
                      sharecoordinator
server/internal/tiered   -> server/internal/handler network txncoordinator groupcoordinator
                      coordinator cluster partition logdir log controlmarkers config protocol
                      protocol/report internal/bucket internal/objstore internal/prose
                      internal/sleep server/internal/control
server/internal/upkeep -> server/internal/handler server/internal/control network cluster config
                      security/access protocol/report internal/bucket internal/objstore
                      internal/shared internal/vfs
server/internal/undelete -> server/internal/handler network txncoordinator cluster partition
                      controlmarkers protocol protocol/report internal/sleep
                      server/internal/control
server/internal/recall -> protocol internal/prose
server/internal/container -> network protocol/report
server/internal/watchdog -> server/internal/handler cluster cluster/quorum peer internal/diskwatch
                      internal/vfs
inspect            -> cluster partition logdir log idempotence controlmarkers config protocol
                      internal/vfs security internal/prose internal/java internal/refusal
                      internal/bucket internal/shared
console/internal/  -> schema explain security security/setup internal/recordline console/ui survey
                      survey/health protocol protocol/report config doctor internal/admin
                      internal/admin/queue internal/units
console/ui         -> survey internal/prose
console/ui/uitest  -> console/ui survey survey/surveytest
console            -> schema console/ui console/internal/ survey protocol internal/loglimit
                      internal/prose security
survey             -> controlmarkers internal/prose internal/spelling protocol protocol/report
                      internal/sleep internal/request internal/balance internal/units
schema             -> config protocol internal/cgroup
survey/surveytest  -> survey server config internal/vfs protocol internal/testenv
                      internal/testenv/memraft internal/admin
survey/health      -> survey internal/prose protocol/report
explain            -> survey protocol protocol/report internal/prose internal/spelling
doctor             -> survey survey/health protocol protocol/report internal/prose
doctor/host        -> logdir config protocol/report internal/cgroup internal/vfs
tools              -> config protocol internal/spelling security survey survey/health internal/prose
                      internal/java internal/sleep internal/admin internal/admin/bench
                      internal/admin/consume internal/admin/produce internal/admin/queue
                      internal/kclient internal/lines internal/outbox/relay internal/request
testbroker         -> server faults cluster config internal/vfs internal/testenv/memraft
faults             -> network txncoordinator groupcoordinator sharepartition sharecoordinator
                      coordinator cluster partition protocol internal/clock internal/spelling
                      internal/units
security/access    -> security network cluster config protocol internal/loglimit
                      groupcoordinator/streamstopology
security/login     -> security security/sasl security/tlsconfig network cluster config protocol
                      internal/clock internal/credentials protocol/report
security/setup     -> network cluster logdir security security/tlsconfig config protocol
                      internal/spelling internal/vfs internal/prose internal/enroll protocol/report
                      internal/refusal internal/admin internal/credentials internal/nodekey
                      internal/objstore internal/sleep survey internal/member internal/handover
                      internal/shared
security/sasl      -> security/tlsconfig config protocol internal/sleep
security/tlsconfig -> config
security           ->
activity           -> network internal/fetch protocol/report security
budget             -> partition log cluster config protocol/report internal/vfs internal/prose
quota              -> network cluster config protocol
network            -> protocol internal/loglimit internal/cgroup internal/sysmon
telemetry          -> cluster config protocol internal/prose internal/java
tracing            -> network config internal/loglimit
txncoordinator     -> coordinator controlmarkers protocol protocol/report internal/timerheap
groupcoordinator   -> groupcoordinator/ coordinator config internal/flex internal/timerheap
                      sharecoordinator protocol/report
groupcoordinator/assignor ->
groupcoordinator/streamstopology -> protocol internal/flex
sharepartition     -> sharecoordinator partition protocol internal/loglimit internal/clock
sharecoordinator   -> coordinator protocol internal/flex
coordinator        -> controlmarkers protocol internal/clock
reconcile          -> replication partition logdir cluster config
membership         -> cluster protocol
peer               -> security/login cluster cluster/quorum config protocol internal/credentials
                      internal/nodekey
cluster            -> cluster/quorum cluster/raftstore security config protocol internal/flex
                      internal/clock internal/prose internal/balance protocol/report internal/shared
internal/balance ->
cluster/quorum     -> config protocol internal/loglimit internal/diskwatch
cluster/raftstore  -> internal/vfs internal/sysmon
replication        -> partition cluster config protocol internal/sysmon
partition          -> logdir log idempotence controlmarkers config protocol
                      internal/vfs internal/clock partition/internal/
partition/internal/background -> internal/timerheap
partition/internal/checkpoint -> logdir internal/vfs
partition/internal/cleanedtxns -> controlmarkers protocol
partition/internal/horizon -> logdir protocol internal/vfs
partition/internal/offsetmap -> protocol
logdir             -> protocol internal/vfs
log                -> protocol internal/vfs
idempotence        -> controlmarkers protocol
controlmarkers     -> protocol
config             -> internal/spelling internal/java internal/objstore internal/units
protocol           ->
protocol/report    ->
internal/bucket    -> cluster partition logdir log controlmarkers config protocol internal/flex
                      protocol/report internal/prose internal/setting
                      internal/objstore internal/objstore/s3 internal/vfs internal/shared
internal/clock     ->
internal/connection -> security/sasl security/tlsconfig
internal/declare   -> config protocol protocol/report security security/setup internal/prose
                      internal/setting internal/shared internal/spelling internal/units
internal/diskwatch -> internal/vfs
internal/docstest  ->
internal/enroll    -> protocol
internal/handover  -> network config internal/vfs
internal/member    -> network config internal/enroll
internal/nodekey   ->
internal/shared    -> config internal/objstore internal/spelling internal/vfs
internal/admin/rolling -> survey protocol/report internal/prose internal/sleep
internal/credentials -> cluster security/tlsconfig protocol/report internal/nodekey
                      internal/objstore internal/sleep internal/vfs
internal/fetch     -> network partition log protocol
internal/flex      ->
internal/cgroup    ->
internal/java      ->
internal/admin     -> internal/admin/bench internal/admin/consume internal/admin/produce
                      internal/admin/verify protocol/report
                      internal/admin/queue internal/kclient internal/outbox/relay protocol security
                      survey survey/health
internal/admin/apply -> internal/admin internal/declare internal/shared protocol/report security
                      survey
internal/admin/verify -> internal/kclient internal/sleep protocol/report survey
internal/admin/bench -> internal/admin/consume internal/admin/produce internal/kclient
                      internal/prose internal/recordline survey
internal/admin/consume -> internal/kclient internal/prose internal/recordline internal/sleep
                      protocol survey
internal/admin/produce -> internal/kclient internal/lines internal/prose internal/recordline
                      protocol survey
internal/admin/queue -> internal/kclient internal/prose internal/spelling protocol survey
internal/kclient   -> internal/prose internal/sleep protocol security survey internal/connection
                      internal/request
internal/kubernetes -> security/tlsconfig
internal/lines     ->
internal/outbox/relay -> internal/admin/produce internal/kclient internal/outbox internal/prose
                      internal/request internal/sleep protocol survey internal/commitguard
internal/loglevel  ->
internal/loglimit  ->
internal/objstore  -> internal/vfs
internal/objstore/s3 -> internal/objstore
internal/outbox    ->
internal/pod       -> internal/kubernetes internal/admin/rolling internal/prose internal/sleep
                      internal/vfs protocol/report survey security/tlsconfig security
                      internal/declare
internal/prose     ->
internal/recordline -> protocol internal/spelling internal/units
internal/refusal   -> internal/prose internal/vfs logdir
internal/request   ->
internal/setting   -> config internal/prose internal/spelling internal/units
internal/sleep     ->
internal/commitguard ->
internal/units     ->
internal/spelling  ->
internal/sysmon    ->
internal/testenv   ->
internal/testenv/memraft -> cluster
internal/timerheap ->
internal/vfs       -> internal/sysmon
topology           -> topology/internal/
topology/flow      -> topology
topology/internal/kafka -> topology/internal/lane
topology/internal/lane  -> topology/internal/table topology/internal/codec
topology/internal/table ->
topology/internal/codec ->
twophase           -> internal/commitguard internal/sleep
`

// outside does the same for the directories that are not part of the broker. An entry that ends in
// a slash stands for all packages below it.
var outside = map[string]string{
	"tests": "protocol topology security/sasl security/tlsconfig internal/testenv tests/ " +
		"protocol/report topology/flow",
	"examples":        "topology topology/flow testbroker",
	"examples/orders": "twophase",
	"tests/assignors": "groupcoordinator/assignor",
	"tests/faults":    "testbroker",
	"tests/bucket":    "internal/bucket internal/objstore logdir protocol/report tests/workload",
	"tests/operations": "protocol/report security/tlsconfig security/setup tests/workload " +
		"internal/enroll internal/nodekey",
	"tests/postgres": "testbroker twophase",
	"tests/sim": "server network cluster cluster/raftstore faults tests/workload " +
		"cluster/quorum survey protocol/report logdir internal/enroll " +
		"internal/outbox internal/outbox/relay internal/admin twophase topology topology/flow " +
		"internal/bucket internal/objstore internal/credentials internal/nodekey " +
		"security/tlsconfig internal/admin/apply internal/declare",
}

// testOnly lists what the tests of a package may import besides.
var testOnly = map[string]string{
	"topology": "testbroker", "internal/commitguard": "testbroker",
	"internal/admin/apply": "survey/surveytest",
}

// testImports may be imported by any test file.
const testImports = "protocol config controlmarkers internal/vfs internal/testenv " +
	"internal/testenv/memraft cluster/raftstore internal/docstest tests/brokertest"

var layers = func() map[string][]string {
	parsed := map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(layerTable[1:], "\n ", " ")) {
		fields := strings.Fields(line)
		parsed[fields[0]] = fields[2:]
	}
	return parsed
}()

func TestImportsFollowTheLayers(t *testing.T) {
	fset, files := tree(t)
	for _, f := range files {
		if strings.HasPrefix(f.path, "tests/compat/") {
			continue // uses every package
		}
		allowed, known := allowedImports(f.dir())
		if !known {
			t.Errorf("%s: directory %s is not in the table of layers", f.path, f.dir())
			continue
		}
		if f.test {
			// A package may hold the tests of its internal packages, which saves linking each.
			allowed = slices.Concat(allowed, strings.Fields(testImports), []string{f.dir()},
				layers[f.dir()+"/internal/"], strings.Fields(testOnly[f.dir()]))
		}
		for _, spec := range f.ast.Imports {
			name, ours := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), "oncelog/")
			matches := func(entry string) bool {
				return name == entry ||
					strings.HasSuffix(entry, "/") && strings.HasPrefix(name, entry)
			}
			if ours && !slices.ContainsFunc(allowed, matches) && !(f.test && isTestSupport(name)) {
				t.Errorf("%s: %s may import only %v", fset.Position(spec.Pos()), f.dir(), allowed)
			}
		}
	}
}

// isTestSupport reports whether dir is a package like coordinator/coordinatortest. Only tests may
// import it. It may import its parent and whatever its parent may import.
func isTestSupport(dir string) bool { return path.Base(dir) == path.Base(path.Dir(dir))+"test" }

func allowedImports(dir string) (allowed []string, known bool) {
	if list, ok := layers[dir]; ok {
		return list, true
	}
	if list, ok := layers[path.Dir(dir)+"/"]; ok {
		return list, true
	}
	if list, ok := layers[path.Dir(dir)]; ok && isTestSupport(dir) {
		return append(slices.Clip(list), path.Dir(dir)), true
	}
	top, _, _ := strings.Cut(dir, "/")
	if _, ok := outside[dir]; ok {
		top = dir
	}
	list, ok := outside[top]
	return strings.Fields(list), ok
}

func TestLayersHaveNoCycle(t *testing.T) {
	var visit func(dir string, importers []string)
	visit = func(dir string, importers []string) {
		if slices.Contains(importers, dir) {
			t.Fatalf("import cycle: %v, %s", importers, dir)
		}
		for _, next := range layers[dir] {
			visit(next, append(importers, dir))
		}
	}
	for dir := range layers {
		visit(dir, nil)
	}
}

// The file names in a package's doc.go are its map, so each must exist.
func TestDocsNameExistingFiles(t *testing.T) {
	_, files := tree(t)
	exists := map[string]bool{}
	for _, f := range files {
		exists[f.path] = true
	}
	goFile := regexp.MustCompile(`[\w/*]*\w\.go\b`)
	for _, f := range files {
		if path.Base(f.path) != "doc.go" {
			continue
		}
		for _, name := range goFile.FindAllString(f.source, -1) {
			if !strings.Contains(name, "*") && !exists[name] && !exists[path.Join(f.dir(), name)] {
				t.Errorf("%s names %s, which does not exist", f.path, name)
			}
		}
	}
}

// libraries are the packages that are meant for other modules.
var libraries = []string{"topology", "topology/flow", "topology/topologytest", "testbroker",
	"twophase"}

// Every importable package must stay compatible forever, so a new package goes below an internal
// directory unless it is a library. A directory of tests with only a doc.go has nothing to import.
func TestNewPackagesAreInternal(t *testing.T) {
	released, err := os.ReadFile("../compat/api.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, files := tree(t)
	for _, f := range files {
		switch dir := f.dir(); {
		case f.test, f.ast.Name.Name == "main", strings.Contains("/"+dir+"/", "/internal/"):
		case strings.HasPrefix(dir, "tests/") && len(f.ast.Decls) == 0:
		case slices.Contains(libraries, dir):
		case !bytes.Contains(released, []byte(` "oncelog/`+dir+"\"\n")):
			t.Errorf("%s: a new package must be below an internal directory", f.path)
		}
	}
}

func TestArchitectureMatchesTheTree(t *testing.T) {
	data, err := os.ReadFile("../../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	wings := strings.Fields(strings.Split(string(data), "```")[1])
	for dir := range layers {
		if top, _, _ := strings.Cut(dir, "/"); !slices.Contains(wings, top) {
			t.Errorf("%s is in none of the wings", top)
		}
	}
	for _, name := range regexp.MustCompile("`(\\w+/[\\w/.]+)`").FindAllSubmatch(data, -1) {
		if _, err := os.Stat("../../" + string(name[1])); err != nil {
			t.Error(err)
		}
	}
}
