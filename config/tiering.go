//lint:file-ignore ST1005 Clients see these messages, which match Kafka's.

package config

import (
	"cmp"
	"errors"
	"fmt"

	"oncelog/internal/objstore"
)

const (
	bucketKey  = "remote.log.storage.url"
	tieringKey = "remote.log.storage.system.enable"
)

var bucketURL = rule{
	allowed: "=an s3: or file: URL, or nothing",
	check: func(name string, v value) error {
		if err := checkBucketURL(v.text); err != nil {
			return invalid(name, hidden, err.Error())
		}
		return nil
	},
}

func checkBucketURL(text string) (err error) {
	if text != "" {
		_, err = objstore.ParseURL(text)
	}
	return err
}

// checkBucket rejects the settings that need a bucket if there is none.
func (b *Broker) checkBucket() error {
	const class = "remote.log.storage.manager.class.name"
	const need = "needs a bucket: set " + bucketKey + " to s3://BUCKET or file:/DIRECTORY"
	switch {
	case b.String(bucketKey) != "":
	case b.Bool(tieringKey) && b.String(class) != "":
		return b.reject(class, "Java classes cannot be loaded, and tiered storage "+need, "")
	case b.Bool(tieringKey):
		return b.reject(tieringKey, "tiered storage "+need, "")
	case b.Int("backup.interval.ms") > 0:
		return b.reject("backup.interval.ms", "a backup "+need, "")
	}
	return nil
}

// CheckTopicChange is like CheckTopicConfigs, for a topic of this broker whose settings were old.
// It allows tiered storage if the broker has it.
func (b *Broker) CheckTopicChange(old, overrides map[string]string) error {
	if err := checkTopicValues(overrides); err != nil {
		return err
	}
	get := func(in map[string]string, name string) int64 {
		s, _ := b.topicSetting(topicKeys().find(name), in)
		return s.i
	}
	policy, _ := b.topicSetting(topicKeys().find("cleanup.policy"), overrides)
	switch tiered := get(overrides, "remote.storage.enable") != 0; {
	case !tiered && get(old, "remote.storage.enable") != 0 &&
		get(overrides, "remote.log.delete.on.disable") == 0:
		return errors.New("It is invalid to disable remote storage without deleting remote data. " +
			"If you want to keep the remote data and turn to read only, please set " +
			"`remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable " +
			"remote storage and delete all remote data, please set " +
			"`remote.storage.enable=false,remote.log.delete.on.disable=true`.")
	case !tiered:
		return nil
	case !b.Bool(tieringKey):
		return CheckTopic("remote.storage.enable", "true")
	case policy.text != "delete" && policy.text != "":
		return errors.New("Remote log storage only supports topics with cleanup.policy=delete or " +
			"cleanup.policy being an empty list.")
	}
	var exceeds, differs error
	for _, key := range []string{"retention.bytes", "retention.ms"} {
		switch total, local := get(overrides, key), get(overrides, "local."+key); {
		case total < 0 || local == -2 || local == total:
		case local == -1:
			exceeds = cmp.Or(exceeds, invalid("local."+key, "-1",
				fmt.Sprintf("Value must not be -1 as %s value is set as %d.", key, total)))
		case local > total:
			exceeds = cmp.Or(exceeds, invalid("local."+key, formatInt(local),
				fmt.Sprintf("Value must not be more than %s property value: %d", key, total)))
		case get(overrides, "remote.log.copy.disable") != 0:
			differs = cmp.Or(differs, fmt.Errorf("When `remote.log.copy.disable` is set to true, "+
				"the `local.%s` and `%[1]s` must be set to the identical value because there will "+
				"be no more logs copied to the remote storage.", key))
		}
	}
	return cmp.Or(exceeds, differs)
}

// setTiering completes t for a topic with remote.storage.enable.
func (t *Topic) setTiering(get func(name string) value) {
	t.Tiered = true
	t.CopyDisabled = get("remote.log.copy.disable").i != 0
	t.CleanupCompact = false // the broker's default may have changed since
	local := func(name string, total int64) int64 {
		if n := get(name).i; n >= 0 && !t.CopyDisabled && (n < total || total < 0) {
			return n
		}
		return total
	}
	t.LocalRetentionMs = local("local.retention.ms", t.RetentionMs)
	t.LocalRetentionBytes = local("local.retention.bytes", t.RetentionBytes)
}
