package mirror

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/security"
)

// Kafka compares the host of an ACL with Java's text for a client's address. Oncelog understands
// every spelling, so a right that has never had an effect on the source would get one here.

// rangesLevel is the metadata.version from which Kafka matches ranges of addresses (KIP-1276).
const rangesLevel = 32

// hostRules say which hosts a source matches besides Java's texts.
type hostRules struct{ ranges, spellings bool }

// isDormant reports whether an ACL allows something here, but nothing on the source.
func (c *settingsCopy) isDormant(acl security.ACL) (_ bool, err error) {
	addr, notAddress := netip.ParseAddr(acl.Host)
	_, notRange := netip.ParsePrefix(acl.Host)
	isSpelling := notAddress == nil && javaText(addr) != acl.Host
	if !allows(acl) || !isSpelling && notRange != nil {
		return false, nil
	}
	if c.hosts == nil {
		c.hosts, err = c.readHostRules()
	}
	if err != nil {
		return false, err
	}
	return isSpelling && !c.hosts.spellings || !isSpelling && !c.hosts.ranges, nil
}

// javaText returns what InetAddress.getHostAddress does for a client without a zone.
func javaText(addr netip.Addr) string {
	if addr.Unmap().Is4() {
		return addr.Unmap().String()
	}
	var groups []string
	bytes := addr.As16()
	for pair := range slices.Chunk(bytes[:], 2) {
		groups = append(groups, fmt.Sprintf("%x", int(pair[0])<<8|int(pair[1])))
	}
	return strings.Join(groups, ":")
}

func (c *settingsCopy) readHostRules() (*hostRules, error) {
	source := c.link.source
	versions, err := ask[*kmsg.ApiVersionsResponse](c.ctx, source, c.layout.from,
		&kmsg.ApiVersionsRequest{ClientSoftwareName: "oncelog", ClientSoftwareVersion: "mirror"})
	if err != nil {
		return nil, err
	}
	rules := new(hostRules)
	for _, f := range versions.FinalizedFeatures {
		if f.Name == "metadata.version" {
			rules.ranges = f.MaxVersionLevel >= rangesLevel
		}
	}
	resp, err := ask[*kmsg.DescribeClusterResponse](c.ctx, source, c.layout.from,
		report.Query{Kind: report.KindMirror}.Request())
	if errors.Is(err, errTooOld) {
		return rules, nil
	}
	if err != nil {
		return nil, err
	}
	rules.spellings = report.Read(resp, new(report.Mirror)) == nil // Only Oncelog has reports.
	return rules, nil
}
