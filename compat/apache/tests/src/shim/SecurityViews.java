package shim;

import static shim.Fakes.*;

import kafka.server.*;

import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.record.internal.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.image.*;
import org.apache.kafka.metadata.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.storage.internals.log.*;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;

/** Fakes of a node's authorizer, tokens and SCRAM users. */
public class SecurityViews {
    private final Node node;

    SecurityViews(Node node) {
        this.node = node;
    }

    @SuppressWarnings("unchecked")
    public scala.Option<Plugin<Authorizer>> authorizer() {
        Object name = node.shared.brokerConfig().originals().get("authorizer.class.name");
        if (name == null || name.toString().isEmpty()) return scala.Option.empty();
        Authorizer z =
                node.run.fake(
                        Authorizer.class,
                        (method, args) ->
                                switch (method) {
                                    case "acls" ->
                                            node.metadata.image().acls().acls().values().stream()
                                                    .map(s -> s.toBinding())
                                                    .filter(((AclBindingFilter) args[0])::matches)
                                                    .toList();
                                    case "aclCount" -> node.metadata.image().acls().acls().size();
                                    case "createAcls" -> {
                                        CreateAclsResponse r =
                                                send(
                                                        node.controllerPort(),
                                                        new CreateAclsRequest.Builder(
                                                                        new CreateAclsRequestData()
                                                                                .setCreations(
                                                                                        ((List<
                                                                                                                AclBinding>)
                                                                                                        args[
                                                                                                                1])
                                                                                                        .stream()
                                                                                                        .map(
                                                                                                                CreateAclsRequest
                                                                                                                        ::aclCreation)
                                                                                                        .toList()))
                                                                .build());
                                        yield r.results().stream()
                                                .map(
                                                        x ->
                                                                CompletableFuture.completedFuture(
                                                                        x.errorCode() == 0
                                                                                ? AclCreateResult
                                                                                        .SUCCESS
                                                                                : new AclCreateResult(
                                                                                        Errors
                                                                                                .forCode(
                                                                                                        x
                                                                                                                .errorCode())
                                                                                                .exception(
                                                                                                        x
                                                                                                                .errorMessage()))))
                                                .toList();
                                    }
                                    case "deleteAcls" -> {
                                        DeleteAclsResponse r =
                                                send(
                                                        node.controllerPort(),
                                                        new DeleteAclsRequest.Builder(
                                                                        new DeleteAclsRequestData()
                                                                                .setFilters(
                                                                                        ((List<
                                                                                                                AclBindingFilter>)
                                                                                                        args[
                                                                                                                1])
                                                                                                        .stream()
                                                                                                        .map(
                                                                                                                DeleteAclsRequest
                                                                                                                        ::deleteAclsFilter)
                                                                                                        .toList()))
                                                                .build());
                                        yield r.filterResults().stream()
                                                .map(
                                                        x ->
                                                                CompletableFuture.completedFuture(
                                                                        x.errorCode() != 0
                                                                                ? new AclDeleteResult(
                                                                                        Errors
                                                                                                .forCode(
                                                                                                        x
                                                                                                                .errorCode())
                                                                                                .exception(
                                                                                                        x
                                                                                                                .errorMessage()))
                                                                                : new AclDeleteResult(
                                                                                        x
                                                                                                .matchingAcls()
                                                                                                .stream()
                                                                                                .map(
                                                                                                        y ->
                                                                                                                new AclDeleteResult
                                                                                                                        .AclBindingDeleteResult(
                                                                                                                        DeleteAclsResponse
                                                                                                                                .aclBinding(
                                                                                                                                        y)))
                                                                                                .toList())))
                                                .toList();
                                    }
                                    default -> UNKNOWN;
                                });
        return scala.Option.apply(Plugin.wrapInstance(z, null, "authorizer.class.name"));
    }

    public DelegationTokenCache tokens() {
        return node.run.fake(
                DelegationTokenCache.class,
                (method, args) ->
                        switch (method) {
                            case "tokens" ->
                                    node
                                            .metadata
                                            .image()
                                            .delegationTokens()
                                            .tokens()
                                            .values()
                                            .stream()
                                            .map(t -> t.tokenInformation())
                                            .toList();
                            default -> UNKNOWN;
                        });
    }

    public org.apache.kafka.security.CredentialProvider credentials() {
        var p =
                new org.apache.kafka.security.CredentialProvider(
                        ScramMechanism.mechanismNames(), tokens());
        for (String mechanism : ScramMechanism.mechanismNames()) {
            try {
                var f = CredentialCache.class.getDeclaredField("cacheMap");
                f.setAccessible(true);
                @SuppressWarnings("unchecked")
                var caches = (Map<String, Object>) f.get(p.credentialCache);
                caches.put(
                        mechanism,
                        new CredentialCache.Cache<ScramCredential>(ScramCredential.class) {
                            @Override
                            public ScramCredential get(String user) {
                                var c =
                                        node.metadata
                                                .image()
                                                .scram()
                                                .mechanisms()
                                                .getOrDefault(
                                                        org.apache.kafka.clients.admin
                                                                .ScramMechanism.fromMechanismName(
                                                                mechanism),
                                                        Map.of())
                                                .get(user);
                                return c == null ? null : c.toCredential();
                            }
                        });
            } catch (ReflectiveOperationException e) {
                throw new IllegalStateException(e);
            }
        }
        return p;
    }
}
