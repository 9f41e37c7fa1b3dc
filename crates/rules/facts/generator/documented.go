package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

type documentedKey struct {
	Name, Default       string
	Required, Sensitive bool
}

// documentation is a file metadata.yaml.
type documentation struct {
	Metadata []documentedKey
	Profiles []struct{ Metadata []documentedKey } `yaml:"authenticationProfiles"`
	BuiltIn  []struct {
		Name     string
		Metadata []documentedKey
	} `yaml:"builtinAuthenticationProfiles"`
}

// builtInSecrets has the sensitive keys of the shared ways to authenticate, whose description the module lacks.
var builtInSecrets = map[string]string{
	"aws":     "secretKey sessionToken",
	"azuread": "azureClientSecret azureCertificatePassword",
	"gcp":     "privateKey private_key",
}

// optional has the keys that metadata.yaml calls required, but that have a default, have an alternative, can be given
// with each request, or are needed for only one direction or role.
var optional = map[string]string{
	"bindings/alicloud/oss":                   "objectKey",
	"bindings/alicloud/sls":                   "project logstore topic source",
	"bindings/alicloud/tablestore":            "tableName",
	"bindings/aws/ses":                        "emailFrom emailTo subject",
	"bindings/azure/eventgrid":                "subscriberEndpoint handshakePort scope accessKey topicEndpoint",
	"bindings/azure/eventhubs":                "consumerID storageAccountName storageContainerName",
	"bindings/dubbo":                          "interfaceName methodName",
	"bindings/influx":                         "measurement",
	"bindings/kafka":                          "publishTopic",
	"bindings/kitex":                          "serviceName methodName destService hostPorts",
	"bindings/localstorage":                   "fileName",
	"bindings/mqtt3":                          "topic",
	"bindings/postmark":                       "accountToken",
	"bindings/rocketmq":                       "topics",
	"bindings/smtp":                           "emailFrom emailTo subject",
	"bindings/twilio/sendgrid":                "emailFrom emailTo subject",
	"bindings/twilio/sms":                     "toNumber",
	"middleware/http/bearer":                  "jwksURL",
	"middleware/http/oauth2clientcredentials": "headerName",
	"middleware/http/ratelimit":               "maxRequestsPerSecond",
	"middleware/http/sentinel":                "appName",
	"pubsub/azure/eventhubs":                  "consumerID storageAccountName storageContainerName",
	"pubsub/jetstream":                        "deliverPolicy",
	"secretstores/hashicorp/vault":            "vaultToken vaultTokenMountPath",
	"state/hashicorp/consul":                  "datacenter httpAddr aclToken scheme keyPrefixPath",
}

// patterns has the keys of which users choose a part.
var patterns = map[string]string{
	"bindings/graphql":            "header<name>",
	"middleware/http/routeralias": "/<path>",
}

// documentedKeys returns what metadata.yaml adds to the keys of the code: `!` marks a required key, `*` a sensitive
// one. Keys of a way to authenticate are never required, because the file does not list all ways.
func documentedKeys(root, folder string, code []*sourcePackage) (words []string) {
	text, err := os.ReadFile(filepath.Join(root, folder, "metadata.yaml"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var file documentation
	check(yaml.Unmarshal(must(text, err), &file))
	add := func(key documentedKey, isRequired bool) {
		isRead := slices.ContainsFunc(code, func(source *sourcePackage) bool { return source.reads(key.Name) })
		word := key.Name
		if key.Sensitive {
			word += "*"
		}
		// A key that the code was not seen to read may have another name there.
		if isRequired && isRead {
			word += "!"
		}
		if word != key.Name || !isRead {
			words = append(words, word)
		}
	}
	for _, key := range file.Metadata {
		add(key, key.Required && key.Default == "" && !slices.Contains(strings.Fields(optional[folder]), key.Name))
	}
	for _, profile := range file.Profiles {
		for _, key := range profile.Metadata {
			add(key, false)
		}
	}
	for _, profile := range file.BuiltIn {
		for _, key := range profile.Metadata {
			add(key, false)
		}
		for name := range strings.FieldsSeq(builtInSecrets[profile.Name]) {
			add(documentedKey{Name: name, Sensitive: true}, false)
		}
	}
	words = append(words, strings.Fields(patterns[folder])...)
	slices.Sort(words)
	return slices.Compact(words)
}
