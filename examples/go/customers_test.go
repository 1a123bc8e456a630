package shop

import (
	"testing"

	"ottla/ottlatest"
)

func TestTheSeedIsLoaded(t *testing.T) {
	kafka := ottlatest.Start(t,
		ottlatest.WithTopics("orders:3", "invoices"),
		ottlatest.WithSetting("auto.create.topics.enable", false),
		ottlatest.WithSchemaRegistry(),
		ottlatest.WithSeed("testdata/kafka"),
	)
	kafka.WaitForRecords(t, "customers", 2)
	t.Log("schema registry:", kafka.SchemaRegistryURL(t))
}
