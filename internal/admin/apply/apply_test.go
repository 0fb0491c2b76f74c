package apply

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/admin"
	"oncelog/internal/declare"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func TestUserWhoIsRemovedDuringARunStaysRemoved(t *testing.T) {
	c := surveytest.Start(t)
	operator := admin.Over(c)
	defer operator.Close()
	file, err := declare.Decode([]byte("users: {alice: {passwordEnv: A}}"))
	if err != nil {
		t.Fatal(err)
	}
	requests := 0
	run := Run{File: file, Passwords: map[string]string{"alice": "a-long-password"}}
	run.Admin = admin.Over(survey.ClusterFunc(func(
		ctx context.Context, node int32, req kmsg.Request,
	) (kmsg.Response, error) {
		resp, err := c.Request(ctx, node, req)
		if req.Key() == kmsg.AlterUserSCRAMCredentials.Int16() {
			requests++
			if requests == len(hashes) {
				err = errors.Join(err, operator.DeleteUser(ctx, "alice"))
			}
		}
		return resp, err
	}))
	defer run.Admin.Close()
	plan, err := run.Prepare(t.Context())
	if err == nil {
		err = run.Execute(t.Context(), plan)
	}
	if !errors.Is(err, ErrUndone) || requests != len(hashes) {
		t.Errorf("after %d requests, the run ends with %v", requests, err)
	}
}

// A run sends a request for each mechanism, and may fail between them.
func TestPasswordOfOneMechanismIsNotInForce(t *testing.T) {
	c := surveytest.Start(t)
	passwords := map[string]string{"half": "a-long-password", "whole": "a-long-password"}
	run := Run{Admin: admin.Over(c), Passwords: passwords}
	defer run.Admin.Close()
	err := run.alterUsers(t.Context(), []declare.Change{
		{Name: "half", Mechanisms: []int8{1}}, {Name: "whole", Mechanisms: []int8{1, 2}},
	})
	if err != nil {
		t.Fatal(err)
	}
	users, err := InForce(t.Context(), c, passwords)
	if err != nil || !slices.Equal(users, []string{"whole"}) {
		t.Errorf("in force: %v, %v", users, err)
	}
	versions, err := Versions(t.Context(), c, []string{"half", "whole"})
	if err != nil || versions["half"] != "" || versions["whole"] == "" {
		t.Errorf("versions: %v, %v", versions, err)
	}
}
