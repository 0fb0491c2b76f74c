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
		"s3://logs?credentials=instance":      {Bucket: "logs", Instance: true},
		"s3://logs?dualstack=true&sse=AES256": {Bucket: "logs", DualStack: true, SSE: "AES256"},
		"s3://logs?sse=aws:kms&sse-kms-key-id=arn:aws:kms:eu-west-1:1:alias/a_b&dualstack=false": {
			Bucket: "logs", SSE: "aws:kms", KMSKey: "arn:aws:kms:eu-west-1:1:alias/a_b",
		},
	} {
		if got, err := ParseURL(text); got != want || err != nil {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

func TestWrongURLKeepsItsSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                                      "expected s3://",
		"/mnt/backup":                           "expected s3://",
		"https://logs.s3.amazonaws.com":         "expected s3://",
		"file://mnt/backup":                     "absolute path",
		"s3://localhost:9000/logs":              "goes in a parameter",
		"s3://key:SECRET@logs":                  "must not hold credentials",
		"s3://key:SE/CRET@logs":                 "must not hold credentials",
		"s3://logs?endpoint=http://k:SECRET@h":  "must not hold credentials",
		"s3://logs?credentials=SECRET":          "must not hold credentials",
		"s3://logs?secret_key=SECRET":           `unknown parameter "secret_key"`,
		"s3://logs?endpoint=localhost:9000":     "endpoint must be",
		"s3://logs?region=":                     "region must be",
		"s3://logs?addressing=dns":              "path or virtual",
		"s3://logs?dualstack":                   "true or false",
		"s3://logs?sse=SECRET":                  "sse must be",
		"s3://logs?sse-kms-key-id=a":            "needs sse=aws:kms",
		"s3://logs?sse=AES256&sse-kms-key-id=a": "needs sse=aws:kms",
		"s3://logs?sse-kms-key-id=%0ASECRET":    "the ARN of a key",
		"s3://logs?region=a;SECRET":             "must have the form",
	} {
		_, err := ParseURL(text)
		if err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "CRET") && err != errSecret {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestSameIgnoresOptionsAndTheEnvironment(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL", "https://s3.test")
	own, _ := ParseURL("s3://logs/prod")
	for text, want := range map[string]bool{
		"s3://logs/prod/?sse=aws:kms&sse-kms-key-id=a&dualstack=true&region=eu-1": true,

		"s3://logs/prod?endpoint=https://s3.test": false,
		"s3://logs/test": false,
	} {
		if u, err := ParseURL(text); err != nil || u.Same(own) != want {
			t.Errorf("%s: %+v, %v", text, u, err)
		}
	}
}
