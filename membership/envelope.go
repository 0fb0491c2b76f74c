package membership

import (
	"context"
	"encoding/binary"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// Tagged fields of our own, which Kafka would ignore.
const (
	mechanismTag = 10000 // of a request: the client's SASL mechanism
	indexTag     = 10000 // of a response: the index of the controller's image after the request
)

const metadataTopic = "__cluster_metadata"

// A Client is the sender of a forwarded request. The zero value is the broker itself.
type Client struct {
	ID              string
	Principal       string // such as "User:alice"
	Mechanism       string
	DelegationToken bool
	IP              netip.Addr
}

// Forward has the active controller handle an admin request, and blocks until this node's image
// holds its effect. If this node is the active controller, the response is nil.
func (l *Link) Forward(
	ctx context.Context, from Client, req kmsg.Request,
) (resp kmsg.Response, err error) {
	envelope := seal(from, req)
	index := int64(0)
	err = l.atLeader(ctx, func(ctx context.Context, leader int32) error {
		if leader == l.NodeID {
			return nil
		}
		got, err := l.Send(ctx, leader, envelope)
		if err != nil {
			return err
		}
		answer := got.(*kmsg.EnvelopeResponse)
		if answer.ErrorCode != 0 {
			return kerr.ErrorForCode(answer.ErrorCode)
		}
		inner := req.ResponseKind()
		if err := protocol.ParseResponse(answer.ResponseData, inner); err != nil {
			return err
		}
		resp = inner
		index, _ = binary.Varint(tag(&answer.UnknownTags, indexTag))
		return nil
	})
	if err == nil {
		l.awaitIndex(ctx, index) // the response is true even if the image lags
	}
	return resp, err
}

// Barrier blocks until this node's image holds every change that was acknowledged before the call.
func (l *Link) Barrier(ctx context.Context) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic: metadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1),
	}}
	envelope := seal(Client{}, req)
	index := int64(0)
	err := l.atLeader(ctx, func(ctx context.Context, leader int32) error {
		if leader == l.NodeID {
			return l.Controller.Confirm(ctx)
		}
		got, err := l.Send(ctx, leader, envelope)
		if err != nil {
			return err
		}
		answer := got.(*kmsg.EnvelopeResponse)
		index, _ = binary.Varint(tag(&answer.UnknownTags, indexTag))
		return kerr.ErrorForCode(answer.ErrorCode)
	})
	if err != nil {
		return err
	}
	return l.awaitIndex(ctx, index)
}

func tag(tags *kmsg.Tags, key uint32) (value []byte) {
	tags.Each(func(k uint32, v []byte) {
		if k == key {
			value = v
		}
	})
	return value
}

// withoutSize leaves the empty frame of a message with too long a string for its reader to reject.
func withoutSize(frame []byte) []byte {
	const sizeLen = 4
	return frame[min(sizeLen, len(frame)):]
}

func seal(from Client, req kmsg.Request) *kmsg.EnvelopeRequest {
	envelope := kmsg.NewPtrEnvelopeRequest()
	envelope.RequestData = withoutSize(protocol.AppendRequest(nil, 0, &from.ID, req))
	envelope.ClientHostAddress = append([]byte{}, from.IP.AsSlice()...)
	if kind, name, ok := strings.Cut(from.Principal, ":"); ok {
		p := kmsg.DefaultPrincipalData{
			Type: kind, Name: name, TokenAuthenticated: from.DelegationToken,
		}
		// A name that is too long gives nil, which would stand for a request without a principal.
		envelope.RequestPrincipal = append([]byte{}, p.AppendTo(nil)...)
		envelope.UnknownTags.Set(mechanismTag, []byte(from.Mechanism))
	}
	return envelope
}

// Open returns the sender of the request in an envelope, its header and its undecoded body.
func Open(
	envelope *kmsg.EnvelopeRequest,
) (from Client, h protocol.RequestHeader, body []byte, err error) {
	h, body, err = protocol.ParseRequestHeader(envelope.RequestData)
	if err != nil {
		return from, h, nil, kerr.InvalidRequest
	}
	from.ID = h.ClientID
	from.Mechanism = string(tag(&envelope.UnknownTags, mechanismTag))
	from.IP, _ = netip.AddrFromSlice(envelope.ClientHostAddress)
	if envelope.RequestPrincipal != nil {
		var p kmsg.DefaultPrincipalData
		if p.ReadFrom(envelope.RequestPrincipal) != nil {
			return from, h, nil, kerr.PrincipalDeserializationFailure
		}
		from.Principal = p.Type + ":" + p.Name
		from.DelegationToken = p.TokenAuthenticated
	}
	return from, h, body, nil
}

// Answer returns the response to an envelope whose request had the header h. index is that of the
// controller's image.
func Answer(h protocol.RequestHeader, resp kmsg.Response, index int64) *kmsg.EnvelopeResponse {
	answer := kmsg.NewPtrEnvelopeResponse()
	resp.SetVersion(h.Version)
	answer.ResponseData = withoutSize(protocol.AppendResponse(nil, h.CorrelationID, resp))
	answer.UnknownTags.Set(indexTag, binary.AppendVarint(nil, index))
	return answer
}
