package report

import "github.com/twmb/franz-go/pkg/kmsg"

// AskForProcessID makes the controller add an id of its process to the response. A copy of the
// cluster has the same ids otherwise.
func AskForProcessID(req *kmsg.DescribeQuorumRequest) { req.UnknownTags.Set(tag, []byte{}) }

// PutProcessID adds id to a response, if [AskForProcessID] was called for its request.
func PutProcessID(req *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse, id string) {
	if _, asks := field(&req.UnknownTags, tag); asks {
		resp.UnknownTags.Set(tag, []byte(id))
	}
}

// ProcessIDOf returns what [PutProcessID] has added. Kafka and earlier releases add nothing.
func ProcessIDOf(resp *kmsg.DescribeQuorumResponse) string {
	id, _ := field(&resp.UnknownTags, tag)
	return string(id)
}
