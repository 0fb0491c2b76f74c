package apply

import (
	"context"
	"errors"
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
