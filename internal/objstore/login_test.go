package objstore

import "testing"

func TestLoginsAsPeopleSaveThem(t *testing.T) {
	want := Login{ID: "id", Secret: "a=b/c"}
	for _, text := range []string{
		"AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a=b/c",
		"export AWS_ACCESS_KEY_ID='id'\r\n# old\r\nexport AWS_SECRET_ACCESS_KEY=\"a=b/c\"\r\n",
		"[default]\naws_access_key_id = id\naws_secret_access_key = a=b/c\nregion = x\n",
	} {
		if got, err := ParseLogin(text); got != want {
			t.Errorf("%q: got %v: %v", text, got, err)
		}
		if _, err := ParseLogin(text + "\n" + text); err == nil {
			t.Errorf("%q: two logins are accepted", text)
		}
	}
}
