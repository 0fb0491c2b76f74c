package objstore

import (
	"strings"
	"testing"
)

func TestParseURL(t *testing.T) {
	for text, want := range map[string]URL{
		"file:/mnt/backup":       {Dir: "/mnt/backup"},
		" file:///mnt/a%20b/@/ ": {Dir: "/mnt/a b/@"},
		"s3://logs":              {Bucket: "logs"},
		"s3://logs/":             {Bucket: "logs"},
		"s3://logs//a/../b":      {Bucket: "logs", Prefix: "b/"},
		"s3://logs/prod?endpoint=http://localhost:9000/&region=eu-1&addressing=path": {
			Bucket: "logs", Prefix: "prod/", Endpoint: "localhost:9000", Plaintext: true,
			Region: "eu-1", Addressing: "path",
		},
		"s3://logs?credentials=instance": {Bucket: "logs", Instance: true},
	} {
		if got, err := ParseURL(text); got != want || err != nil {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

func TestWrongURLKeepsItsSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                                     "expected s3://",
		"/mnt/backup":                          "expected s3://",
		"https://logs.s3.amazonaws.com":        "expected s3://",
		"file://mnt/backup":                    "absolute path",
		"s3://localhost:9000/logs":             "goes in a parameter",
		"s3://key:SECRET@logs":                 "must not hold credentials",
		"s3://key:SE/CRET@logs":                "must not hold credentials",
		"s3://logs?endpoint=http://k:SECRET@h": "must not hold credentials",
		"s3://logs?credentials=SECRET":         "must not hold credentials",
		"s3://logs?secret_key=SECRET":          `unknown parameter "secret_key"`,
		"s3://logs?endpoint=localhost:9000":    "endpoint must be",
		"s3://logs?region=":                    "region must be",
		"s3://logs?addressing=dns":             "path or virtual",
		"s3://logs?region=a;SECRET":            "must have the form",
	} {
		_, err := ParseURL(text)
		if err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "CRET") && err != errSecret {
			t.Errorf("%s: %v", text, err)
		}
	}
}
