package report

import "testing"

func TestMisplacedSecretsAreConcealed(t *testing.T) {
	for value, want := range map[string]string{
		"-----BEGIN PRIVATE KEY-----\nMIIE":     "",
		"https://al:p@ss/w?rd@idp.example/keys": "https://[hidden]@idp.example/keys",
		"HTTP://collector:4318/v1?token=abc":    "HTTP://collector:4318/v1?[hidden]",
		"s3://backups/a?region=eu-north-1":      "s3://backups/a?region=eu-north-1",
		"1@a:9093,2@b:9093":                     "1@a:9093,2@b:9093",
		"PLAINTEXT://:9092,SSL://a:9093":        "PLAINTEXT://:9092,SSL://a:9093",
	} {
		if got := (NodeSetting{Value: value}).Concealed(); got.Value != want ||
			got.Secret != (want == "") {
			t.Errorf("%q became %+v, want %q", value, got, want)
		}
	}
}
