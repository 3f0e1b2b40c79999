CREATE TABLE public.holt_store (
    kind text NOT NULL,
    key bytea NOT NULL,
    token bigint NOT NULL,
    data bytea DEFAULT '\x'::bytea NOT NULL,
    due_ms bigint,
    lease_until timestamp with time zone
);
ALTER TABLE public.holt_store ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.holt_store_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_nodes', '\x00030750fa438c3700005bf60000000000000001', 2, '\x01000b686f6c745f63745f6c6f746a03eed49e534701ddf115fa4a8c1b81', NULL, '2027-01-05 13:01:57.640892+00');
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('holt_ct_lot', '\x6101', 6, '\x686f6c7401d8bd670f8368056101740000000177057072696365610277046e6f6e6574000000006100', NULL, NULL);
INSERT INTO public.holt_store (kind, key, token, data, due_ms, lease_until) OVERRIDING SYSTEM VALUE VALUES ('$holt_pollers', '\x686f6c745f63745f6c6f74', 1, '\x', NULL, '2027-01-05 13:01:47.842957+00');
SELECT pg_catalog.setval('public.holt_store_token_seq', 6, true);
ALTER TABLE ONLY public.holt_store
    ADD CONSTRAINT holt_store_pkey PRIMARY KEY (kind, key);
CREATE INDEX holt_store_kind_due_ms_key_idx ON public.holt_store USING btree (kind, due_ms, key) WHERE (due_ms IS NOT NULL);
