package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/security"
)

const (
	// maxChangePartitions bounds the partitions that one metadata entry adds, unless one topic has
	// more.
	maxChangePartitions = 10_000
	maxTopicName        = 249
	maxDescribed        = 500 // resources in one DescribeConfigs

	// anyTopic is a name that only an ACL for all topics covers. A source lists no topic that
	// the login may not describe.
	anyTopic = "0-oncelog-mirror-probe"
)

var internalTopics = []string{
	cluster.ConsumerOffsets, cluster.TransactionState, cluster.ShareGroupState,
}

// An inventory is what the last copy of the settings has found. It is immutable afterwards.
type inventory struct {
	time         time.Time
	offsetsRead  time.Time // when the source had reported offsets, or else time
	groups       int
	coordinators map[string]string // the address of each group's coordinator
	// The login may not read the ACLs, which may hide a topic from it.
	blind     bool
	guarded   bool            // the source has an authorizer
	hidden    map[string]bool // internal topics that cannot be copied
	offsets   []groupOffset   // if the source hides their topic
	unstable  bool            // a transaction has pending ones
	unread    map[string]bool // by id; the login may not read their settings
	acls      []security.ACL  // the source's own
	trims     pendingTrims
	postponed map[string]map[string]string // the source's settings, by topic
	shrunk    bool                         // a topic has fewer partitions than its copy
	withheld  bool                         // some rights or quotas are not copied yet
	// rereadsStarts means that the pass has renamed topics, or has failed to read their starts.
	rereadsStarts bool
	topics        map[protocol.UUID]bool // the ids that the source has listed
	awaited       map[string]bool        // the changes that wait for the end of a round
	searching     notes                  // the logs whose gaps are not all known
	problems      notes
	notCopied     notes
}

// size returns the number of things that the source has described.
func (i *inventory) size() int { return len(i.topics) + i.groups + len(i.offsets) + len(i.acls) }

// A settingsCopy is one pass over the source's topics, groups, ACLs and quotas.
type settingsCopy struct {
	link          *link
	previous      *inventory      // of the last pass; may be nil
	needsStable   bool            // see director
	uneven        map[string]bool // see nodeStates.unevenDefaults
	ctx           context.Context
	layout        *layout       // nil if the source has not described itself
	knownOffsets  []groupOffset // see director.knownOffsets
	defaults      sourceDefaults
	topicDefaults map[string]string // see anyBroker
	// hasAllRecords reports whether every partition is compared from now on without a divergence.
	hasAllRecords func(wanted string) bool
	untrimmed     func(aclsChanged bool) []string // see director.findUntrimmed
	postponed     map[string]*postponement        // see memory
	expiry        time.Time                       // see director.expiry
	shrank        time.Time                       // see director
	listed        map[string]time.Time            // see director
	ownDefaults   map[string]string
	cautious      map[string]map[string]string // by topic; see limitPlan
	thinning      []string                     // the topics whose plans thin their logs
	renames       []localTopic                 // see removal
	shareGroups   []string
	fragile       int             // the topics that compareMinISR has noted
	tiered        map[string]bool // on the source, by name
	denied        []string        // see memory.Denied
	readings      []reading
	hosts         *hostRules // nil until an ACL needs them
	found         inventory

	confirm func([]*cluster.Topic) (listing, time.Time) // see director.confirmDeletions
}

// copySettings brings the metadata in line with the source's.
func (d *director) copySettings(ctx context.Context) error {
	err := d.passOverSettings(ctx)
	if errors.Is(err, errRenamed) {
		err = d.passOverSettings(ctx)
	}
	return err
}

func (d *director) passOverSettings(ctx context.Context) error {
	c := &settingsCopy{
		link: d.link, previous: d.inventory, needsStable: d.needsStable, uneven: d.uneven,
		ctx: ctx, topicDefaults: map[string]string{}, ownDefaults: d.link.ownDefaults(),
		postponed: map[string]*postponement{}, expiry: d.expiry(),
		shrank: d.shrank, listed: d.listed, confirm: d.confirmDeletions,
		tiered:   map[string]bool{},
		cautious: map[string]map[string]string{}, knownOffsets: d.knownOffsets(),
	}
	c.hasAllRecords = func(wanted string) bool { return d.hasAllRecords(c, wanted) }
	c.untrimmed = func(aclsChanged bool) []string { return d.findUntrimmed(c, aclsChanged) }
	c.found.hidden = map[string]bool{}
	c.found.postponed = map[string]map[string]string{}
	c.found.awaited = map[string]bool{}
	c.found.unread = map[string]bool{}
	if d.identity.isUnchecked() {
		c.found.notCopied.add("", -1, uncheckedText)
	}
	err := d.copyAll(c)
	if err == nil || errors.Is(err, errRenamed) {
		d.exposure = exposure{}
		d.unapplied = false
		d.rulesRead = c.found.time
	} else if ctx.Err() == nil {
		d.measurement.failed = cmp.Or(d.measurement.failed, time.Now())
		d.guard(c)
	}
	return err
}

func (d *director) copyAll(c *settingsCopy) error {
	l, err := d.describe(c.ctx)
	if err != nil {
		return err
	}
	c.layout = l
	c.found.notCopied = d.withLeft(c.found.notCopied)
	c.found.time = time.Now()
	c.found.offsetsRead = c.found.time
	c.found.topics = map[protocol.UUID]bool{}
	for _, t := range l.topics {
		c.found.topics[t.id] = true
	}
	c.found.shrunk = hasFewerPartitions(l, d.link.node.Image())
	if err := c.followDeletions(d.ledger); err != nil {
		return err
	}
	old := d.link.node.Image().Mirror()
	change, err := d.readSettings(c, old)
	if err != nil {
		return err
	}
	if len(change.Topics)+len(change.Groups) > 0 || !reflect.DeepEqual(old, change.Next) ||
		d.link.node.Image().LacksCopiedACL() {
		refused, err := d.changeRules(c.ctx, old, change)
		if err != nil {
			return err
		}
		c.noteRefusals(refused)
	}
	d.noteUncommitted(c)
	d.readClock(c)
	d.noteBackups(c)
	renamed := c.rename()
	if !reflect.DeepEqual(d.inventory.offsets, c.found.offsets) {
		d.offsetsStill = time.Now()
	}
	d.inventory = &c.found
	if renamed {
		return errRenamed
	}
	return nil
}

// readSettings returns the change that follows a state of the mirror.
func (d *director) readSettings(
	c *settingsCopy, old cluster.Mirror,
) (change cluster.MirrorChange, err error) {
	change.Next = old
	change.Next.SourceID = c.layout.clusterID
	next := *d.link.memoryOf(old)
	brokers, complete := c.describeBrokers()
	c.defaults = next.Defaults.with(brokers)
	c.inferDefaults(brokers)
	c.noteChain()
	err = c.findHidden()
	if err == nil {
		change.Topics, err = c.changedTopics()
	}
	if err == nil {
		change.Topics = d.withoutDoubtfulLimits(c, change.Topics)
		next.Thinned, err = d.findThinned(c, next.Thinned)
	}
	if err == nil {
		change.Groups, err = c.changedGroups()
		c.withholdGroups(change.Groups)
	}
	if err == nil {
		change.Next.Access, err = c.access(old.Access)
		change.Topics = c.withoutUnguarded(change.Topics)
	}
	if err == nil && c.needsStable {
		err = c.checkAgreement(slices.Concat(accessReads, settingsReads))
	}
	if _, inferred := c.defaults[anyBroker]; len(c.topicDefaults) > 0 &&
		(inferred || len(c.defaults) == 0) {
		c.defaults[anyBroker] = c.topicDefaults
	}
	next.Defaults = c.defaults
	next.Postponed = c.postponed
	if err == nil {
		next.noteUncompacted(d.link.node.Image(), d.findShrunk(c))
	}
	next.noteSuspensions(old.Access, change.Next.Access, c.found.acls, c.found.blind)
	next.Paused = c.found.blind && d.link.isBypassed(change.Next.Access)
	next.Guarded = next.Guarded || c.found.guarded
	next.Secured = next.Secured || d.link.source.isSecured()
	if c.found.blind {
		c.denied = []string{allTopics}
	}
	if err == nil {
		next.noteDenials(c.denied, time.Now(), d.ledger.copiedUntil())
	}
	if settings := highestSettings(brokers); len(settings) > 0 &&
		(complete || next.Settings == nil) {
		next.TwoPhase = next.TwoPhase && next.Settings != nil || settings[twoPhaseSetting] == 1
		next.Settings = settings
	} else if complete && next.Settings == nil {
		next.TwoPhase = true
	}
	if len(brokers) > 0 && (complete || next.Naming == nil) {
		next.Naming = namingOf(brokers)
	}
	change.Next.Plan = next.encode()
	return change, err
}

func (c *settingsCopy) noteRefusals(refused map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		c.found.problems.add(name, -1, "it cannot be set up on the mirror: "+refused[name])
	}
	if len(refused) > 0 && len(c.link.memory().Deleted) > 0 {
		c.found.problems.add("", -1, "the deleted topics that the mirror keeps count against "+
			"its limits: raise those, or lower "+graceSetting)
	}
}

// lookUp asks a broker for topics by name, which tells a missing topic from a hidden one.
func (c *settingsCopy) lookUp(
	address string, names []string,
) (map[string]kmsg.MetadataResponseTopic, error) {
	req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := ask[*kmsg.MetadataResponse](c.ctx, c.link.source, address, req)
	if err != nil {
		return nil, err
	}
	found := map[string]kmsg.MetadataResponseTopic{}
	for _, t := range resp.Topics {
		found[*cmp.Or(t.Topic, new(""))] = t
	}
	return found, nil
}

// findHidden finds the internal topics that the source does not show, and counts its groups.
func (c *settingsCopy) findHidden() error {
	groups, err := c.listGroups()
	if err != nil {
		return err
	}
	// These come before the lookup, because a group or a transactional id implies its topic.
	inUse := map[string]bool{
		cluster.ConsumerOffsets:  len(groups)+len(c.knownOffsets) > 0,
		cluster.TransactionState: c.hasUnlistedTxnLog(),
	}
	found, err := c.lookUp(c.layout.from, slices.Concat(internalTopics, []string{anyTopic}))
	if err != nil {
		return err
	}
	if found[anyTopic].ErrorCode == kerr.TopicAuthorizationFailed.Code {
		c.denied = append(c.denied, allTopics)
		c.found.problems.add("", -1, "the login may not see every topic: allow it READ and "+
			"DESCRIBE_CONFIGS on the topic *")
	}
	const needed = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribeConfigs
	for _, name := range internalTopics {
		t := found[name]
		c.found.hidden[name] = c.link.node.Image().Topic(name) == nil &&
			(t.ErrorCode == kerr.TopicAuthorizationFailed.Code ||
				t.ErrorCode != 0 && inUse[name] ||
				t.ErrorCode == 0 && t.AuthorizedOperations != math.MinInt32 &&
					t.AuthorizedOperations&needed != needed)
	}
	if c.shareGroups != nil &&
		(c.found.hidden[cluster.ShareGroupState] || c.found.hidden[cluster.ConsumerOffsets]) {
		slices.Sort(c.shareGroups)
		c.found.problems.add("", -1, fmt.Sprintf("the source hides the state of its share groups "+
			"(%.500s), so they would skip their waiting records: allow the login the internal "+
			"topics, or let those groups finish and delete them", prose.Abridge(c.shareGroups)))
	}
	c.found.groups = len(groups)
	c.found.coordinators = groups
	if c.found.hidden[cluster.ConsumerOffsets] {
		return c.fetchOffsets(groups)
	}
	return nil
}

// hasUnlistedTxnLog reports whether the source knows transactional ids, but does not list their
// topic. If the login may not see them, only the next transaction reveals that.
func (c *settingsCopy) hasUnlistedTxnLog() bool {
	_, listed := c.layout.topics[cluster.TransactionState]
	return !listed && slices.ContainsFunc(c.layout.addresses(), func(address string) bool {
		resp, err := ask[*kmsg.ListTransactionsResponse](c.ctx, c.link.source, address,
			new(kmsg.ListTransactionsRequest))
		return err == nil && len(resp.TransactionStates) > 0
	})
}

// describeConfigs calls use with the result for each resource.
func (c *settingsCopy) describeConfigs(
	kind kmsg.ConfigResourceType, names []string, use func(*kmsg.DescribeConfigsResponseResource),
) error {
	for chunk := range slices.Chunk(names, maxDescribed) {
		req := new(kmsg.DescribeConfigsRequest)
		for _, name := range chunk {
			req.Resources = append(req.Resources,
				kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
		}
		resp, err := readRules[*kmsg.DescribeConfigsResponse](c, req)
		if err != nil {
			return err
		}
		for i := range resp.Resources {
			use(&resp.Resources[i])
		}
	}
	return nil
}

// changedGroups returns the settings of the groups that differ. Kafka lists them from 4.1 on.
func (c *settingsCopy) changedGroups() (map[string]map[string]string, error) {
	const kind = kmsg.ConfigResourceTypeGroupConfig
	resp, err := readRules[*kmsg.ListConfigResourcesResponse](c,
		&kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kind)}})
	if errors.Is(err, errTooOld) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		c.lacksRight("the settings of groups", resp.ErrorCode, "DESCRIBE_CONFIGS on the cluster")
		return nil, nil
	}
	im := c.link.node.Image()
	changed := map[string]map[string]string{}
	for name := range im.ConfigNames(kind) {
		changed[name] = nil
	}
	var names []string
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	return changed, c.describeConfigs(kind, names, func(r *kmsg.DescribeConfigsResponseResource) {
		values := map[string]string{}
		for _, e := range r.Configs {
			if config.Source(e.Source) != config.DynamicGroup || e.Value == nil {
				continue
			}
			if config.CheckGroup(e.Name, *e.Value) == nil {
				values[e.Name] = *e.Value
			} else {
				c.found.notCopied.add("", -1, fmt.Sprintf("the setting %.100s of a group", e.Name))
			}
		}
		if r.ErrorCode != 0 {
			c.lacksRight("the settings of a group", r.ErrorCode, "DESCRIBE_CONFIGS on it")
		}
		changed[r.ResourceName] = values
		if r.ErrorCode != 0 ||
			maps.Equal(values, im.Config(kind, r.ResourceName)) {
			delete(changed, r.ResourceName)
		}
	})
}

func (c *settingsCopy) lacksRight(what string, code int16, right string) {
	reason := kerr.TypedErrorForCode(code).Message
	if strings.HasSuffix(reason, "AUTHORIZATION_FAILED") {
		reason = "the login lacks " + right
	}
	c.found.notCopied.add("", -1, what+": "+reason)
}

// withholdGroups leaves the groups their present settings while the source may have been put back.
// Without one of them, a share group could skip records.
func (c *settingsCopy) withholdGroups(changed map[string]map[string]string) {
	im := c.link.node.Image()
	hasOwn := func(group string) bool {
		return len(im.Config(kmsg.ConfigResourceTypeGroupConfig, group)) > 0
	}
	if !slices.ContainsFunc(slices.Collect(maps.Keys(changed)), hasOwn) ||
		c.checkAgreement(settingsReads) == nil &&
			c.hasAllRecords(fmt.Sprintf("groups %q", changed)) {
		return
	}
	maps.DeleteFunc(changed, func(group string, _ map[string]string) bool { return hasOwn(group) })
	c.found.withheld = true
	c.found.notCopied.add("", -1, "changes of the settings of groups, until the source is known "+
		"to have all records that were copied")
}
