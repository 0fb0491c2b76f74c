package cluster

import (
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// revokeLogins returns the records that remove all delegation tokens, and the dynamic broker
// settings that decide who logs in.
func (im *Image) revokeLogins() (rs []record) {
	const kind = kmsg.ConfigResourceTypeBroker
	login := regexp.MustCompile(`(^|\.)(ssl|sasl|security|principal|listeners)(\.|$)`)
	for name := range im.ConfigNames(kind) {
		for _, key := range slices.Sorted(maps.Keys(im.Config(kind, name))) {
			if login.MatchString(key) {
				rs = append(rs, configRecord{kind, name, key, nil})
			}
		}
	}
	for t := range im.DelegationTokens() {
		rs = append(rs, removeTokenRecord{t.ID})
	}
	return rs
}
