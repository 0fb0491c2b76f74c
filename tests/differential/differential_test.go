package differential

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *kafkaFlag == "" {
		flag.Set("test.parallel", "24") // scripts mostly wait
	}
	os.Exit(brokertest.Main(m.Run))
}

// slowScripts wait for long timeouts or exhaust producer epochs. A quick run skips them.
var slowScripts = []string{
	"epochs_exhausted", "fetch_waits", "groups_join", "groups_parked", "groups_timers",
	"transactions_timeout",
}

// rebalancingScripts wait for the initial rebalance delay, but do not depend on its length. A quick
// run shortens it to shortRebalanceDelay.
var rebalancingScripts = []string{
	"groups_admin", "groups_rebalance", "groups_static", "offset_retention", "restart",
	"restart_deleted", "transactions_offsets", "consumer_migration",
}

const shortRebalanceDelay = "group.initial.rebalance.delay.ms=500"

// Oncelog's responses equal Apache Kafka's recorded ones, except in steps marked "differs".
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	quick := !testenv.Exhaustive() && *kafkaFlag == "" && !*rewriteFlag
	broker := sharedBroker(t)
	var shortDelayBroker, securedBroker peer
	if quick {
		shortDelayBroker = dedicatedBroker(t, []string{shortRebalanceDelay})
	}
	for _, file := range files {
		s, err := readScript(file)
		if err != nil {
			t.Fatal(err)
		}
		if s.locked && securedBroker == nil && *kafkaFlag == "" {
			securedBroker = dedicatedBroker(t, securedSettings)
		}
		t.Run(s.name, func(t *testing.T) {
			if *kafkaFlag == "" {
				t.Parallel()
			} else if s.locked != *lockedFlag {
				t.Skipf("needs -locked=%t", s.locked)
			}
			if quick && slices.Contains(slowScripts, s.name) {
				t.Skip("needs ONCELOG_EXHAUSTIVE=1")
			}
			p := broker
			if quick && slices.Contains(rebalancingScripts, s.name) {
				p = shortDelayBroker
				s.settings = append(s.settings, shortRebalanceDelay)
			}
			if s.own {
				p = dedicatedBroker(t, s.settings)
			}
			covered := &seen
			if s.locked {
				p = cmp.Or(securedBroker, p)
				covered = nil // coverage is that of an open broker
			}
			r := newRunner(t, s, p, covered)
			r.run()
			if !brokertest.Race { // the race detector is too slow for the timed steps
				r.check()
			}
			seen.done()
		})
	}
}

// The scripts get a successful response for every advertised API version, and every error in
// reachableErrors. They get no other errors, apart from transient coordinator errors.
func TestEverythingIsCovered(t *testing.T) {
	files, _ := os.ReadDir("testdata")
	seen.mu.Lock()
	defer seen.mu.Unlock()
	if seen.scripts < len(files) || brokertest.Race {
		t.Skipf("only %d of %d scripts were checked", seen.scripts, len(files))
	}
	for _, k := range seen.listed {
		first := k.MinVersion
		if k.ApiKey == 0 {
			first = 3 // lower Produce versions are advertised but not served
		}
		for v := first; v <= k.MaxVersion; v++ {
			name := kmsg.NameForKey(k.ApiKey)
			if !seen.success[[2]int16{k.ApiKey, v}] && !slices.Contains(alwaysRejected, name) {
				t.Errorf("%s v%d never succeeded", name, v)
			}
		}
	}
	for name, list := range reachableErrors {
		for _, text := range strings.Fields(list) {
			if !seen.codes[name][codeOf(t, text)] {
				t.Errorf("%s never returned %s", name, text)
			}
		}
	}
	for name, codes := range seen.codes {
		for code := range codes {
			text := kerr.ErrorForCode(code).(*kerr.Error).Message
			if !strings.Contains(text, "COORDINATOR") &&
				!slices.Contains(strings.Fields(reachableErrors[name]), text) {
				t.Errorf("%s returned %s, which is not in reachableErrors", name, text)
			}
		}
	}
}

// Each documented error is either reached by a script or listed as unreachable.
func TestDocumentedErrorsAreCovered(t *testing.T) {
	excused := map[string]bool{}
	for _, list := range unreachableErrors {
		for name, texts := range list {
			for _, text := range strings.Fields(texts) {
				excused[name+" "+text] = true
				if slices.Contains(strings.Fields(reachableErrors[name]), text) ||
					!slices.Contains(strings.Fields(documentedErrors[name]), text) {
					t.Errorf("%s with %s does not belong in unreachableErrors", name, text)
				}
			}
		}
	}
	for name, texts := range documentedErrors {
		for _, text := range strings.Fields(texts) {
			codeOf(t, text)
			if !slices.Contains(strings.Fields(reachableErrors[name]), text) &&
				!excused[name+" "+text] {
				t.Errorf("%s is documented with %s, which no script triggers", name, text)
			}
		}
	}
}

// docs/differences.md explains every difference that a script names.
func TestDifferencesAreListed(t *testing.T) {
	page, err := os.ReadFile("../../docs/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		s, err := readScript("testdata/" + f.Name())
		if err != nil {
			t.Fatal(err)
		}
		s.steps(func(st *step) {
			for _, b := range st.blocks[min(1, len(st.blocks)):] {
				if !strings.Contains(string(page), fmt.Sprintf("`%s`", b.differs)) {
					t.Errorf("%s:%d: docs/differences.md has no %q", s.path, st.line, b.differs)
				}
			}
		})
	}
}

// check compares the output of each step with the script, or records it there.
func (r *runner) check() {
	r.script.steps(func(s *step) {
		got := lines(r.got[s])
		if !s.hasResponse {
			if *recordFlag && len(got) > 0 {
				s.hasResponse = true
			} else if len(got) > 0 {
				r.t.Errorf("%s:%d: %s\nunexpected response:\n%s",
					r.script.path, s.line, s.source, strings.Join(got, "\n"))
				return
			} else {
				return
			}
		}
		r.compare(s, got)
	})
	if *recordFlag || *rewriteFlag {
		if err := r.script.write(); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *runner) compare(s *step, got []string) {
	if len(s.blocks) == 0 {
		s.blocks = []block{{}}
	}
	want := &s.blocks[0]
	if *kafkaFlag == "" && len(s.blocks) > 1 {
		want = &s.blocks[1]
		if *rewriteFlag {
			want.lines = got
		}
		if slices.Equal(got, s.blocks[0].lines) {
			r.t.Errorf("%s:%d: %s\ndoes not differ", r.script.path, s.line, s.source)
		}
	}
	if *kafkaFlag != "" && *recordFlag {
		want.lines = got
	}
	if !slices.Equal(got, want.lines) {
		r.t.Errorf("%s:%d: %s\n%s", r.script.path, s.line, s.source, diff(want.lines, got))
	}
}

// lines formats the outcomes of a step. It merges consecutive iterations with equal output.
func lines(os []outcome) []string {
	if len(os) == 1 && os[0].label == "" {
		if os[0].text == "" {
			return nil
		}
		return strings.Split(os[0].text, "\n")
	}
	var all []string
	for i := 0; i < len(os); {
		j := i + 1
		for j < len(os) && os[j].text == os[i].text {
			j++
		}
		if os[i].text != "" {
			var labels []string
			for _, o := range os[i:j] {
				labels = append(labels, o.label)
			}
			text := strings.Split(os[i].text, "\n")
			text[0] = ranges(labels) + ": " + text[0]
			all = append(all, text...)
		}
		i = j
	}
	return all
}

// ranges joins labels, and abbreviates consecutive numbers as in "3-7".
func ranges(labels []string) string {
	var all []string
	for i := 0; i < len(labels); {
		j := i + 1
		for j < len(labels) && follows(labels[j-1], labels[j]) {
			j++
		}
		if j-i > 2 {
			last := labels[j-1][strings.LastIndexByte(labels[j-1], ' ')+1:]
			all = append(all, labels[i]+"-"+strings.TrimPrefix(last, "v"))
		} else {
			all = append(all, labels[i:j]...)
		}
		i = j
	}
	return strings.Join(all, ",")
}

// follows reports whether label b equals a with its last number incremented.
func follows(a, b string) bool {
	i := strings.LastIndexByte(a, ' ') + 1
	j := strings.LastIndexByte(b, ' ') + 1
	x, err1 := strconv.Atoi(strings.TrimPrefix(a[i:], "v"))
	y, err2 := strconv.Atoi(strings.TrimPrefix(b[j:], "v"))
	return a[:i] == b[:j] && err1 == nil && err2 == nil && x >= 0 && y == x+1
}
