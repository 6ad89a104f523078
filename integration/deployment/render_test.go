package deployment

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
)

const namespace = "shop"

// release holds the Kubernetes objects of one installation.
type release []runtime.Object

// GetClientFor lets the template function "lookup" read the objects.
func (r release) GetClientFor(apiVersion, kind string) (dynamic.NamespaceableResourceInterface, bool, error) {
	resource, _ := meta.UnsafeGuessKindToResource(schema.FromAPIVersionAndKind(apiVersion, kind))
	return fake.NewSimpleDynamicClient(scheme.Scheme, r...).Resource(resource), true, nil
}

func findObject[T metav1.Object](t *testing.T, r release, name string) (found T) {
	t.Helper()
	for _, object := range r {
		if o, ok := object.(T); ok && o.GetName() == name {
			return o
		}
	}
	t.Fatalf("there is no %T with the name %s", found, name)
	return found
}

func must[T any](value T, err error) T {
	panicOnError(err)
	return value
}

func panicOnError(err error) {
	if err != nil {
		panic(err)
	}
}

var loadChart = sync.OnceValue(func() *chartv2.Chart { return must(loader.Load("../../deploy/helm/moldau")) })

// renderChart renders the Helm chart with the given YAML values. For an upgrade, installed holds the
// existing objects. Otherwise it is nil.
func renderChart(values string, installed release) (release, error) {
	chart := loadChart()
	merged, err := util.ToRenderValues(chart, must(common.ReadValues([]byte(values))), common.ReleaseOptions{Name: "moldau", Namespace: namespace, IsUpgrade: installed != nil}, nil)
	if err != nil {
		return nil, err
	}
	files, err := engine.RenderWithClientProvider(chart, merged, installed)
	if err != nil {
		return nil, err
	}
	var documents []string
	for name, text := range files {
		if strings.HasSuffix(name, ".yaml") && strings.TrimSpace(text) != "" {
			documents = append(documents, text)
		}
	}
	return decodeStrictly(strings.Join(documents, "\n---\n"))
}

func readPlainManifest() release {
	return must(decodeStrictly(string(must(os.ReadFile("../../deploy/kubernetes/moldau.yaml")))))
}

// decodeStrictly rejects unknown kinds, unknown fields, duplicate fields and values of a wrong type.
func decodeStrictly(manifest string) (release, error) {
	panicOnError(monitoring.AddToScheme(scheme.Scheme))
	// The types of cert-manager would bring too many dependencies, so its fields are not checked.
	scheme.Scheme.AddKnownTypeWithName(schema.FromAPIVersionAndKind("cert-manager.io/v1", "Certificate"), &unstructured.Unstructured{})
	decoder := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(manifest)))
	var objects release
	for {
		document, err := documents.Read()
		if errors.Is(err, io.EOF) {
			return objects, nil
		}
		if string(must(yaml.ToJSON(must(document, err)))) == "null" {
			continue
		}
		object, err := runtime.Decode(decoder, document)
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
}
