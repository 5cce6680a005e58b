package interop

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	cryptorand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"math/big"
	"math/rand"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// A chain is what a client presents, and what the CA file contains for it.
type chain struct {
	description string
	presented   tls.Certificate
	trusted     [][]byte
}

// A change of one certificate in a valid chain.
type change struct {
	name  string
	apply func(*x509.Certificate)
}

type cert = x509.Certificate

// extension replaces or adds the extension 2.5.29.id. Its value is DER in hexadecimal.
func extension(name string, id int, critical bool, value string) change {
	return change{name, func(c *cert) {
		added := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, id}, Critical: critical, Value: must(hex.DecodeString(value))}
		c.ExtraExtensions = append(c.ExtraExtensions, added)
	}}
}

func usages(name string, usages ...x509.ExtKeyUsage) change {
	return change{"extended usage " + name, func(c *cert) { c.ExtKeyUsage = usages }}
}

func network(text string) []*net.IPNet {
	_, network, _ := net.ParseCIDR(text)
	return []*net.IPNet{network}
}

var changes = []change{
	{"expired", func(c *cert) { c.NotAfter = time.Now().Add(-time.Minute) }},
	{"not valid yet", func(c *cert) { c.NotBefore = time.Now().Add(time.Hour) }},
	{"valid since the year 1 " + stricter, func(c *cert) { c.NotBefore = time.Time{} }},
	{"CA:FALSE", func(c *cert) { c.IsCA, c.MaxPathLen, c.MaxPathLenZero = false, 0, false }},
	{"CA:TRUE", func(c *cert) { c.IsCA = true }},
	{"no basic constraints", func(c *cert) { c.BasicConstraintsValid = false }},
	{"path length 0", func(c *cert) { c.MaxPathLen, c.MaxPathLenZero = 0, c.IsCA }},
	{"path length 1", func(c *cert) {
		if c.IsCA {
			c.MaxPathLen = 1
		}
	}},
	{"no key usage", func(c *cert) { c.KeyUsage = 0 }},
	{"key usage without certificates", func(c *cert) { c.KeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageCRLSign }},
	usages("client", x509.ExtKeyUsageClientAuth),
	usages("server", x509.ExtKeyUsageServerAuth),
	usages("code and client", x509.ExtKeyUsageCodeSigning, x509.ExtKeyUsageClientAuth),
	usages("any", x509.ExtKeyUsageAny),
	{"permits the domain", func(c *cert) { c.PermittedDNSDomains = []string{"a.test"} }},
	{"permits another domain", func(c *cert) { c.PermittedDNSDomains, c.PermittedDNSDomainsCritical = []string{"b.test"}, true }},
	{"excludes the host", func(c *cert) { c.ExcludedDNSDomains = []string{"client.a.test"} }},
	{"permits the network", func(c *cert) { c.PermittedIPRanges = network("10.0.0.0/8") }},
	{"excludes the network", func(c *cert) { c.ExcludedIPRanges = network("10.0.0.0/24") }},
	{"permits mail of the domain " + stricter, func(c *cert) { c.PermittedEmailAddresses = []string{"a.test"} }},
	{"excludes URIs of the domain " + stricter, func(c *cert) { c.ExcludedURIDomains = []string{"a.test"} }},
	extension("critical constraint of a registered ID", 30, true, "3008a106300488022a03"),
	extension("empty name constraints", 30, false, "3000"),
	{"wildcard name", func(c *cert) { c.DNSNames = []string{"*.a.test"} }},
	{"name with an empty label", func(c *cert) { c.DNSNames = []string{"a..test"} }},
	{"mail address", func(c *cert) { c.EmailAddresses = []string{"ann@a.test"} }},
	{"mail address without a host", func(c *cert) { c.EmailAddresses = []string{"ann"} }},
	{"URI", func(c *cert) { c.URIs = []*url.URL{must(url.Parse("spiffe://a.test/ann"))} }},
	{"URI without a host", func(c *cert) { c.URIs = []*url.URL{must(url.Parse("urn:ann"))} }},
	{"URI with an address", func(c *cert) { c.URIs = []*url.URL{must(url.Parse("https://10.0.0.1/"))} }},
	extension("critical name that is only a registered ID", 17, true, "300488022a03"),
	extension("address of three bytes", 17, false, "30058703010203"),
	extension("name that is not ASCII", 17, false, "30048202c3a4"),
	extension("unknown extension", 99, false, "0500"),
	extension("unknown critical extension", 98, true, "0500"),
	extension("critical subject key ID", 14, true, "040101"),
	extension("malformed key usage", 15, false, "0500"),
	extension("malformed policies", 32, false, "0500"),
	extension("policy", 32, false, "3006300406022a03"),
	extension("critical policy", 32, true, "3006300406022a03"),
	extension("critical constraint that requires a policy", 36, true, "3003800100"),
	extension("critical inhibition of any policy", 54, true, "020100"),
	extension("critical mapping of a policy", 33, true, "300a300806022a0306022a04"),
	extension("requires a policy at once", 36, false, "3003800100"),
	extension("requires a policy after one certificate", 36, false, "3003800101"),
	extension("requires a policy after two certificates", 36, false, "3003800102"),
	extension("maps to any policy "+stricter, 33, false, "300c300a06022a030604551d2000"),
}

// generateChain returns a chain with up to two intermediate CAs, and with the given changes at random places.
func generateChain(random *rand.Rand, number int, applied []change) chain {
	// The leaf is first.
	templates := make([]*cert, 2+random.Intn(3))
	keys := make([]*ecdsa.PrivateKey, len(templates))
	for depth := range templates {
		keys[depth] = must(ecdsa.GenerateKey(elliptic.P256(), cryptorand.Reader))
		templates[depth] = &cert{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: fmt.Sprintf("%d.%d", number, depth)},
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(2 * time.Hour),
			BasicConstraintsValid: true, IsCA: depth > 0, KeyUsage: x509.KeyUsageCertSign,
		}
	}
	leaf, root := templates[0], len(templates)-1
	leaf.KeyUsage, leaf.DNSNames, leaf.IPAddresses = x509.KeyUsageDigitalSignature, []string{"client.a.test"}, []net.IP{{10, 0, 0, 7}}
	c := chain{description: fmt.Sprintf("%d certificates", len(templates))}
	note := func(format string, values ...any) { c.description += "; " + fmt.Sprintf(format, values...) }
	unchangedRoot := *templates[root]
	for _, change := range applied {
		depth := random.Intn(len(templates))
		change.apply(templates[depth])
		note("%s at depth %d", change.name, depth)
	}
	sign := func(template *cert, depth int) []byte {
		issuer := min(depth+1, root)
		parent := &cert{Subject: templates[issuer].Subject}
		return must(x509.CreateCertificate(cryptorand.Reader, template, parent, keys[depth].Public(), keys[issuer]))
	}
	var signed [][]byte
	for depth, template := range templates {
		signed = append(signed, sign(template, depth))
	}
	presented := slices.Clone(signed[:root])
	c.trusted = signed[root:]
	switch depth := random.Intn(root); random.Intn(12) {
	case 0:
		c.trusted = [][]byte{signed[depth]}
		note("only depth %d is trusted", depth)
	case 1:
		c.trusted = append(c.trusted, signed[depth])
		note("depth %d is trusted too", depth)
	case 2:
		c.trusted = append(c.trusted, sign(&unchangedRoot, root))
		note("the unchanged root is trusted too")
	case 3:
		presented = presented[:1]
		note("only the leaf is presented")
	case 4:
		presented = slices.Clone(signed)
		slices.Reverse(presented[1:])
		note("the root is presented, and the issuers in reverse order")
	case 5:
		presented[depth] = slices.Clone(signed[depth])
		presented[depth][len(signed[depth])-1] ^= 1
		note("wrong signature at depth %d", depth)
	case 6:
		presented = append(presented, []byte("no certificate"))
		note("other data is presented too")
	}
	// etcd does not start with a CA file that it cannot parse.
	c.trusted = slices.DeleteFunc(slices.Clone(c.trusted), func(der []byte) bool {
		_, err := x509.ParseCertificate(der)
		return err != nil
	})
	c.presented = tls.Certificate{Certificate: presented, PrivateKey: keys[0]}
	return c
}

func TestCertificateChainsAreJudgedAsInEtcd(t *testing.T) {
	random := rand.New(rand.NewSource(*seed))
	dir := t.TempDir()
	options, config := createCertificates(t, dir)
	caFile := filepath.Join(dir, "ca.crt")
	trusted := must(os.ReadFile(caFile))
	var chains []chain
	// The names of all trusted certificates must fit into one message of the handshake.
	for number := range 1500 {
		applied := []change{changes[number%len(changes)]}
		for range random.Intn(3) {
			applied = append(applied, changes[random.Intn(len(changes))])
		}
		c := generateChain(random, number, applied)
		for _, der := range c.trusted {
			trusted = append(trusted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		chains = append(chains, c)
	}
	if err := os.WriteFile(caFile, trusted, 0o600); err != nil {
		t.Fatal(err)
	}
	p := startPair(t, "https", options[:slices.Index(options, "--peer-cert-file")]...)
	decisions := tally{t: t}
	for _, c := range chains {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.presented, nil }
		decisions.compare(p, c.description, func(s server) bool { return answers(s.url+"/version", config) })
	}
	decisions.expectBoth(len(chains) / 5)
}
