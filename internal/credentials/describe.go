package credentials

import (
	"crypto/x509"

	"oncelog/protocol/report"
)

// A Description is the state of a node's credentials, with the certificates of its authorities.
type Description struct {
	report.SecurityPolicy
	Certificates []*x509.Certificate
}

// Describe returns the state of the node's credentials. bucketKey may be nil.
func (s *Store) Describe(bucketKey []byte) (d Description, err error) {
	d.SecurityPolicy = report.SecurityPolicy{
		Version: s.StoredVersion(), Clustered: s.Clustered, Shared: s.AdmitsShared(),
		Generated: s.Hosts != nil, Authorities: []string{},
		Recoverable: IsRecoverable(s.ForBackup(bucketKey)),
	}
	if k := s.Keeper(); k != nil && k.Problem() != nil {
		d.Problem = k.Problem().Error()
	}
	policy, err := s.Policy()
	if err != nil {
		return d, err
	}
	if own := policy.Node(s.NodeID); own != nil {
		d.KeyIsCurrent = len(own.Keys) == 1 && indexOf(own.Keys, s.Key()) == 0 &&
			own.Generation == policy.Generation
	}
	d.Issuer = policy.Issuer
	for _, a := range policy.Authorities {
		if c := CertificateOf(&a); c != nil {
			d.Authorities = append(d.Authorities, c.Subject.String())
			d.Certificates = append(d.Certificates, c)
		}
		d.Exposed = d.Exposed || a.Exposed
		d.Stolen = a.Stolen
	}
	return d, nil
}
