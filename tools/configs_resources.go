package tools

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type configEntry = kmsg.DescribeConfigsResponseResourceConfig

func describeConfigs(ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, name string) ([]configEntry, error) {
	req := kmsg.DescribeConfigsRequest{
		Resources:       []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}},
		IncludeSynonyms: true,
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil || len(resp.Resources) == 0 {
		return nil, cmp.Or(err, errIncomplete)
	}
	r := resp.Resources[0]
	return r.Configs, codeError(r.ErrorCode, r.ErrorMessage)
}
