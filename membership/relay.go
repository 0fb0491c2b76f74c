package membership

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

// relayTag holds the request of an envelope that its receiver must authorize. RequestData is then
// empty, because an earlier release would skip the tag and run that request unchecked.
const relayTag = 10001

// SealRelayed returns an envelope for a request that nobody has authorized yet. Its receiver serves
// it as if the client had connected there.
func SealRelayed(from Client, req kmsg.Request) *kmsg.EnvelopeRequest {
	envelope := seal(from, req)
	envelope.UnknownTags.Set(relayTag, envelope.RequestData)
	envelope.RequestData = []byte{}
	return envelope
}

// IsRelayed reports whether an envelope comes from [SealRelayed].
func IsRelayed(envelope *kmsg.EnvelopeRequest) bool {
	return tag(&envelope.UnknownTags, relayTag) != nil
}

// OpenRelayed returns the sender, header and request of an envelope from [SealRelayed]. The sender
// has a principal.
func OpenRelayed(
	envelope *kmsg.EnvelopeRequest,
) (from Client, h protocol.RequestHeader, req kmsg.Request, err error) {
	plain := *envelope
	plain.RequestData = tag(&envelope.UnknownTags, relayTag)
	from, h, body, err := Open(&plain)
	if err != nil {
		return from, h, nil, err
	}
	if from.Principal == "" {
		return from, h, nil, kerr.PrincipalDeserializationFailure
	}
	req, err = protocol.ParseRequest(h, body)
	if err != nil {
		return from, h, nil, kerr.InvalidRequest
	}
	return from, h, req, nil
}
