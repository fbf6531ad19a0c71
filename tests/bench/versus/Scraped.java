import com.sun.net.httpserver.HttpServer;
import java.lang.management.ManagementFactory;
import java.net.InetSocketAddress;
import java.util.Arrays;
import javax.management.JMException;
import javax.management.MBeanFeatureInfo;

/** Kafka with a page that reads all its MBeans, as an exporter's agent does. The port is the property scraped.port. */
public class Scraped {
    public static void main(String[] arguments) throws Exception {
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.getInteger("scraped.port")), 0);
        server.createContext("/metrics", exchange -> {
            byte[] page = page(exchange.getRequestURI().getQuery()).getBytes();
            exchange.sendResponseHeaders(200, page.length);
            try (var body = exchange.getResponseBody()) {
                body.write(page);
            }
        });
        server.start();
        kafka.Kafka.main(arguments);
    }

    /** Returns the MBeans whose names contain `wanted`, or all if that is null. */
    static String page(String wanted) {
        var beans = ManagementFactory.getPlatformMBeanServer();
        var page = new StringBuilder();
        for (var name : beans.queryNames(null, null)) {
            if (wanted != null && !name.getCanonicalName().contains(wanted)) continue;
            try {
                var names = Arrays.stream(beans.getMBeanInfo(name).getAttributes()).map(MBeanFeatureInfo::getName);
                for (var one : beans.getAttributes(name, names.toArray(String[]::new)).asList()) {
                    if (one.getValue() instanceof Number) page.append(name).append(' ').append(one).append('\n');
                }
            } catch (JMException removed) {
                // Its partition was deleted meanwhile.
            }
        }
        return page.toString();
    }
}
