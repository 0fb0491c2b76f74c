package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTieredTopicSettings(t *testing.T) {
	const on = "remote.storage.enable=true "
	b := load(t, LoadOptions{Set: []string{tieringKey + "=true", bucketKey + "=file:/bucket"}})
	parse := func(text string) map[string]string {
		m := map[string]string{}
		for word := range strings.FieldsSeq(text) {
			key, value, _ := strings.Cut(word, "=")
			m[key] = value
		}
		return m
	}
	for _, c := range [][3]string{
		{"", on + "local.retention.ms=1000 local.retention.bytes=5", "<nil>"},
		{"", "retention.ms=1 local.retention.ms=2", "<nil>"},
		{"", on + "retention.ms=1 local.retention.ms=2", "not be more than retention.ms"},
		{"", on + "retention.bytes=1 local.retention.bytes=-1", "must not be -1"},
		{"", on + "cleanup.policy=delete,compact", "only supports topics with"},
		{on, on + "remote.log.copy.disable=true local.retention.ms=5", "identical value"},
		{on, on + "remote.log.copy.disable=true", "<nil>"},
		{on, "", "invalid to disable"},
		{on, "remote.log.delete.on.disable=true", "<nil>"},
	} {
		got := fmt.Sprint(b.CheckTopicChange(parse(c[0]), parse(c[1])))
		if !strings.Contains(got, c[2]) {
			t.Errorf("%q to %q: %s", c[0], c[1], got)
		}
	}
	if load(t, LoadOptions{}).CheckTopicChange(nil, parse(on)) == nil {
		t.Error("a broker without a bucket accepts a tiered topic")
	}
}

func TestUnusableBucketSettings(t *testing.T) {
	for settings, want := range map[string]string{
		bucketKey + "=s3://ann:hunter2@logs": bucketKey,
		bucketKey + "=ftp://logs":            "s3://",
		"backup.interval.ms=1000":            "a backup needs a bucket",

		tieringKey + "=true remote.log.storage.manager.class.name=a.B": "Java classes",
	} {
		b, _, err := Load(LoadOptions{Set: strings.Fields(settings)})
		if err == nil {
			err = b.Supported()
		}
		got := fmt.Sprint(err)
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s", settings, got)
		}
	}
}
