package tools

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

func isSCRAMMechanism(key string) bool { return slices.Contains(kclient.SCRAMMechanisms, key) }

func describeCredentials(ctx context.Context, c *command, user entity) error {
	var req kmsg.DescribeUserSCRAMCredentialsRequest
	if !user.all {
		req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user.name}}
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range resp.Results {
		err := kclient.CodeError(r.ErrorCode, r.ErrorMessage)
		if errors.Is(err, kerr.ResourceNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		var credentials []string
		for i, name := range kclient.SCRAMMechanisms {
			for _, info := range r.CredentialInfos {
				if int(info.Mechanism) == i+1 {
					credentials = append(credentials,
						fmt.Sprintf("%s=iterations=%d", name, info.Iterations))
				}
			}
		}
		c.printf("SCRAM credential configs for user-principal '%s' are %s\n",
			r.User, strings.Join(credentials, ", "))
	}
	return kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}

func alterCredentials(
	ctx context.Context, c *command, entities []entity, changes map[string]*string,
) error {
	user := entities[0]
	if len(entities) > 1 || user.quota != "user" || user.name == "" {
		return usagef("SCRAM credentials can only be altered for one named user")
	}
	return c.AlterCredentials(ctx, user.name, changes)
}
