package cluster

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeScramCredentials handles a DescribeUserScramCredentials request.
func (im *Image) DescribeScramCredentials(
	req *kmsg.DescribeUserSCRAMCredentialsRequest,
) *kmsg.DescribeUserSCRAMCredentialsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	resp.ErrorMessage = new("")
	if len(req.Users) == 0 {
		for u := range im.ScramUsers() {
			resp.Results = append(resp.Results, describeUser(u))
		}
		return resp
	}
	count := map[string]int{}
	for _, u := range req.Users {
		count[u.Name]++
	}
	for _, u := range req.Users {
		if count[u.Name] == 0 {
			continue // already has a result
		}
		var err error
		user := im.ScramUser(u.Name)
		switch {
		case count[u.Name] > 1:
			err = reject(kerr.DuplicateResource, "Cannot describe SCRAM credentials for the "+
				"same user twice in a single request: %s", u.Name)
		case user == nil:
			err = reject(kerr.ResourceNotFound,
				"Attempt to describe a user credential that does not exist: %s", u.Name)
		default:
			resp.Results = append(resp.Results, describeUser(user))
		}
		count[u.Name] = 0
		if err != nil {
			result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: u.Name}
			result.ErrorCode, result.ErrorMessage = codeAndMessage(err)
			resp.Results = append(resp.Results, result)
		}
	}
	return resp
}

func describeUser(u *ScramUser) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: u.Name, ErrorMessage: new("")}
	for _, mechanism := range slices.Sorted(maps.Keys(u.Credentials)) {
		c := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
		c.Mechanism = mechanism
		c.Iterations = u.Credentials[mechanism].Iterations
		result.CredentialInfos = append(result.CredentialInfos, c)
	}
	return result
}
