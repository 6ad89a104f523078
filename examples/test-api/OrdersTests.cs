// Needs xunit 2, Testcontainers.Kafka and Confluent.Kafka.
using Confluent.Kafka;
using Testcontainers.Kafka;
using Xunit;

public sealed class Moldau : IAsyncLifetime
{
    public static readonly string Token = Guid.NewGuid().ToString();

    public KafkaContainer Container { get; } = new KafkaBuilder()
        .WithImage("moldau:dev")
        .WithVendor(KafkaVendor.ApacheSoftwareFoundation)
        .WithEnvironment("MOLDAU_TEST_API", "true")
        .WithEnvironment("MOLDAU_TEST_API_TOKEN", Token)
        .WithPortBinding(9464, true)
        .Build();

    public Task InitializeAsync() => Container.StartAsync();

    public Task DisposeAsync() => Container.DisposeAsync().AsTask();
}

public sealed class OrdersTests(Moldau moldau) : IClassFixture<Moldau>
{
    private static readonly HttpClient Http = new() { DefaultRequestHeaders = { Authorization = new("Bearer", Moldau.Token) } };

    [Fact]
    public async Task OrderSurvivesLeaderChanges()
    {
        await Post("reset", """{}""");
        await Post("topics", """{"name": "orders"}""");
        await Post("faults", """{"apis": ["Produce"], "times": 1, "action": "error", "error": "NOT_LEADER_OR_FOLLOWER"}""");
        await Produce("orders", "tea");
        Assert.Contains("tea", await Post("wait/records", """{"topic": "orders", "count": 1}"""));
    }

    private async Task Produce(string topic, string value)
    {
        var config = new ProducerConfig { BootstrapServers = moldau.Container.GetBootstrapAddress() };
        using var producer = new ProducerBuilder<Null, string>(config).Build();
        await producer.ProduceAsync(topic, new Message<Null, string> { Value = value });
    }

    private async Task<string> Post(string path, string json)
    {
        var url = $"http://{moldau.Container.Hostname}:{moldau.Container.GetMappedPublicPort(9464)}/test/v1/{path}";
        using var response = await Http.PostAsync(url, new StringContent(json));
        var body = await response.Content.ReadAsStringAsync();
        Assert.True(response.IsSuccessStatusCode, body);
        return body;
    }
}
